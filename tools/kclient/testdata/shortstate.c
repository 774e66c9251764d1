// This program sets a register of its child as user-mode Linux does on a host with a larger register
// state: from a buffer that is too short. It prints the error, or the value that the register then has.
#include <elf.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

enum { XMM0 = 160, COMPONENTS = 512, SSE = 2, SHORT = 576 };

int main(void) {
	pid_t child = fork();
	if (child == 0) {
		ptrace(PTRACE_TRACEME, 0, 0, 0);
		raise(SIGSTOP);
		return 0;
	}
	waitpid(child, NULL, 0);
	char state[SHORT];
	struct iovec part = {state, sizeof state};
	ptrace(PTRACE_GETREGSET, child, NT_X86_XSTATE, &part);
	state[XMM0] = 42;
	state[COMPONENTS] |= SSE;
	if (ptrace(PTRACE_SETREGSET, child, NT_X86_XSTATE, &part) != 0) {
		printf("errno %d", errno);
	} else {
		memset(state, 0, sizeof state);
		ptrace(PTRACE_GETREGSET, child, NT_X86_XSTATE, &part);
		printf("%d", state[XMM0]);
	}
	kill(child, SIGKILL);
	return 0;
}
