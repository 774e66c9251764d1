// This library lets user-mode Linux before 6.13 run on a processor with AMX.
//
// Such a kernel restores the vector registers of its processes with PTRACE_SETREGSET, from a buffer
// whose size is fixed. The host accepts only a whole register state, which is larger with AMX, and
// answers EFAULT. When preloaded, this library repeats that request with a longer buffer.
#define _GNU_SOURCE
#include <cpuid.h>
#include <dlfcn.h>
#include <elf.h>
#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/types.h>
#include <sys/uio.h>

#define PTRACE_SETREGSET 0x4205 // <sys/ptrace.h> would declare ptrace with other parameters
#define XSAVE_LEAF 0xd
#define AMX_COMPONENTS (1ull << 17 | 1ull << 18) // the tiles and their configuration

static long (*libc_ptrace)(int, pid_t, void *, void *);
static unsigned host_size;

// The guest's stacks are small, and its kernel has one processor, so the buffer is static.
static struct {
	char legacy[512];
	uint64_t components; // those that have a value in the state
	char rest[32 << 10];
} state;

__attribute__((constructor)) static void start(void) {
	unsigned unused;
	libc_ptrace = dlsym(RTLD_NEXT, "ptrace");
	__cpuid_count(XSAVE_LEAF, 0, unused, host_size, unused, unused);
}

long ptrace(int request, pid_t pid, void *address, void *data) {
	long result = libc_ptrace(request, pid, address, data);
	int sets_vectors = request == PTRACE_SETREGSET && (uintptr_t)address == NT_X86_XSTATE;
	if (!sets_vectors || result == 0 || errno != EFAULT) {
		return result;
	}
	const struct iovec *part = data;
	if (part->iov_len >= host_size || host_size > sizeof state) {
		return result;
	}
	memcpy(&state, part->iov_base, part->iov_len);
	state.components &= ~AMX_COMPONENTS; // the guest's buffer has no room for them
	struct iovec whole = {&state, host_size};
	return libc_ptrace(request, pid, address, &whole);
}
