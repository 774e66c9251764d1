#!/bin/bash
# guest.sh KERNEL HAWSER TESTS [FLAG...]: boots the kernel that kernel.sh has put in the directory
# KERNEL, and runs the test binary TESTS with the flags in it. The guest has no disk and no network
# card. Its programs and libraries are copies of this machine's.
set -euo pipefail

kernel=$1 hawser=$2 tests=$3
shift 3
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root

mkdir -p "$root"/{bin,dev,proc,sys,tmp,etc/libibverbs.d}
cp -r "$kernel/modules" "$root"
cp "$hawser" "$root/bin/hawser"
cp "$tests" "$root/bin/tests"
cp "$(command -v busybox)" "$(command -v rdma)" "$root/bin"
cp /etc/libibverbs.d/rxe.driver "$root/etc/libibverbs.d"
provider=$(echo /usr/lib/x86_64-linux-gnu/libibverbs/librxe-*.so)
{ echo "$provider"; ldd "$provider" "$root"/bin/* 2>/dev/null || true; } | grep -o '/[^ :]*\.so[^ :]*' | sort -u | xargs cp -L --parents -t "$root"

# The tests stop at their first failure. They share one kernel, so a hang there would fail the others
# too, and its messages would be overwritten meanwhile.
cat >"$root/init" <<END
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t tmpfs tmpfs /tmp
for module in /modules/*; do insmod \$module; done
PATH=/bin HAWSER_RDMA_GUEST=1 tests -test.v -test.failfast ${*@Q}
echo "guest status \$?"
reboot -f
END
chmod 755 "$root" "$root/init"
(cd "$root" && find . | busybox cpio -o -H newc >"$work/initrd" 2>/dev/null)

# With -icount, each instruction takes 1 ns of the guest's time, and idle time is skipped.
timeout --foreground "${GUEST_TIMEOUT:-30m}" qemu-system-x86_64 -accel tcg -icount shift=0,sleep=off -cpu Nehalem -smp 1 -m 2G \
	-nodefaults -no-reboot -display none -serial stdio -kernel "$kernel/vmlinuz" -initrd "$work/initrd" \
	-append 'console=ttyS0 quiet panic=-1 mitigations=off init_on_alloc=0 tsc=reliable no_timer_check cryptomgr.notests' </dev/null |
	sed -u 's/\r$//' | tee "$work/console"
grep -qx 'guest status 0' "$work/console"
# A run in which a test is skipped, or none is selected, has proved nothing.
grep -q -e '--- PASS' "$work/console"
! grep -e '--- SKIP' "$work/console"
