#!/bin/sh
# machine.sh DIR CLONE boots systemd in namespaces. The machine has the programs of this one, an
# empty /etc and /var, and CLONE as /clone. Its process id is written to standard output when it
# has started. It ends with standard input.
set -e
root=$1 clone=$2 group=vigil-machine-$$

if [ "$3" != inside ]; then
	mount -t tmpfs -o mode=755 tmpfs "$root"
	mkdir "$root/cgroup"
	mount -t cgroup2 cgroup2 "$root/cgroup"
	mkdir "$root/cgroup/$group"
	mkfifo "$root/started"
	exec 3<>"$root/started"
	{
		sh -c 'echo 0 >"$1/cgroup/$2/cgroup.procs"; shift 2; exec "$@"' sh "$root" "$group" \
			unshare --mount --pid --fork --cgroup --net --uts --ipc "$0" "$root" "$clone" inside </dev/null >&2 || true
		echo >&3 # nobody waits for a machine that did not start
	} &
	{ read -r pid <&3; echo "$pid"; } &
	cat >/dev/null
	[ ! -e "$root/pid" ] || kill -KILL "$(cat "$root/pid")" || true
	wait
	find "$root/cgroup/$group" -depth -type d -exec rmdir {} +
	exit
fi

cd "$root"
read -r pid _ </proc/self/stat # as it is outside
echo "$pid" >pid
umount cgroup
mkdir -p upper work usr etc/systemd/system var/lib/dpkg/info var/lib/dpkg/updates var/tmp run tmp proc sys dev root clone old
chmod 1777 tmp var/tmp
mount -t overlay -o "lowerdir=/usr,upperdir=$root/upper,workdir=$root/work" overlay usr
for link in bin sbin lib lib64; do [ ! -L /$link ] || ln -s usr/$link $link; done
mount --bind "$clone" clone
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do
	: >dev/$device
	mount --bind /dev/$device dev/$device
done
mkdir dev/shm dev/pts
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd

# Nothing but the journal starts by itself.
mount -t tmpfs tmpfs usr/lib/systemd/system/sysinit.target.wants
ln -s /dev/null etc/systemd/system/systemd-journald-audit.socket
cat >etc/systemd/system/started.service <<'UNIT'
[Unit]
Wants=systemd-journald.service
After=systemd-journald.service
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'cat /pid >/started'
UNIT

cp /etc/ld.so.cache /etc/login.defs etc
echo root:x:0:0::/root:/bin/sh >etc/passwd
echo root:x:0: >etc/group
echo 0123456789abcdef0123456789abcdef >etc/machine-id
: >var/lib/dpkg/status
echo 1 >var/lib/dpkg/info/format

# Podman, with Docker's name. The machine has no bridge: containers share its network.
if [ -d /etc/containers ]; then
	cp -r /etc/containers etc
	cat >etc/containers/containers.conf <<'CONF'
[containers]
netns = "host"
cgroups = "disabled"
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
CONF
	ln -sf podman usr/bin/docker
fi

ip link set lo up
ip address add 192.0.2.1/32 dev lo # what others would connect to
pivot_root . old
umount -l old
exec env -i container=vigil-test PATH=/usr/sbin:/usr/bin /lib/systemd/systemd --unit=started.service
