# Process 1 of new mount, network and process namespaces. Builds a root in memory on the empty directory $1, with overlays of
# this machine's system and the directory $2 as /packages. Prints its process id as the machine sees it, and ends with its input.
set -eu
read -r pid _ </proc/self/stat

mount -t tmpfs -o mode=755 tmpfs "$1"
cd "$1"
for name in bin etc lib lib64 sbin usr var; do
  if [ -L "/$name" ]; then
    cp -P "/$name" .
  elif [ -d "/$name" ]; then
    mkdir -p "$name" "changes/$name" "work/$name"
    mount -t overlay -o "lowerdir=/$name,upperdir=changes/$name,workdir=work/$name" overlay "$name"
  fi
done
mkdir -p dev packages proc root run/lock
mkdir -m 1777 tmp
mknod -m 666 dev/null c 1 3
mknod -m 666 dev/urandom c 1 9
mount -t proc proc proc
mount --bind -o ro "$2" packages
ip link set lo up

# A shell that waits for a child also reaps the orphans of the namespace.
exec chroot . sh -c "echo $pid; cat; exit"
