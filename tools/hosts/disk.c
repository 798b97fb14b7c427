/*
 * `disk SETTING PROGRAM [ARGUMENT...]` becomes PROGRAM, on a simulated disk that completes one sync at a time. A sync
 * is an fsync, an fdatasync or a write to a file that was opened with O_DSYNC. The file SETTING holds a double, the
 * duration of a sync in milliseconds, which may change at any time.
 *
 * No sync reaches the real disk, which all hosts share. A seccomp filter intercepts the calls, because LD_PRELOAD would
 * miss those of Go programs such as etcd.
 */
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* A sync in progress checks this often whether the setting has changed. */
enum { STEP_MS = 50 };
/* Files with O_DSYNC get descriptors from this number on, so that the filter can let all other writes pass. */
enum { FIRST_SYNCED_FD = 1000 };

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define SKIP_UNLESS(test, value, count) BPF_JUMP(BPF_JMP | test | BPF_K, value, 0, count)
/* Intercepts a system call if the argument with this index passes the test. */
#define INTERCEPT(call, index, test, value)                                                 \
  LOAD(nr), SKIP_UNLESS(BPF_JEQ, call, 3), LOAD(args[index]), SKIP_UNLESS(test, value, 1), \
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)

/* Returns the descriptor that receives the syncs of this process and its descendants. */
static int intercept_syncs(void) {
  struct sock_filter filter[] = {
      INTERCEPT(SYS_fsync, 0, BPF_JGE, 0),
      INTERCEPT(SYS_fdatasync, 0, BPF_JGE, 0),
      INTERCEPT(SYS_openat, 2, BPF_JSET, O_DSYNC),
      INTERCEPT(SYS_write, 0, BPF_JGE, FIRST_SYNCED_FD),
      INTERCEPT(SYS_writev, 0, BPF_JGE, FIRST_SYNCED_FD),
      INTERCEPT(SYS_pwrite64, 0, BPF_JGE, FIRST_SYNCED_FD),
      INTERCEPT(SYS_pwritev, 0, BPF_JGE, FIRST_SYNCED_FD),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  struct sock_fprog program = {.len = sizeof filter / sizeof *filter, .filter = filter};
  int syncs = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
  if (syncs < 0) err(1, "cannot install the seccomp filter");
  return syncs;
}

/* Opens a file for the program, but without O_DSYNC. Returns the program's descriptor, or -1 and sets errno. */
static int open_synced_file(int syncs, const struct seccomp_notif *request) {
  const __u64 *args = request->data.args;
  char path[PATH_MAX];
  struct iovec own = {path, sizeof path}, remote = {(void *)args[1], sizeof path};
  if (process_vm_readv(request->pid, &own, 1, &remote, 1, 0) < 0) return -1;
  int file = open(path, args[2] & ~O_SYNC, args[3]);
  if (file < 0) return -1;
  struct seccomp_notif_addfd added = {.id = request->id, .flags = SECCOMP_ADDFD_FLAG_SETFD, .srcfd = file};
  for (added.newfd = FIRST_SYNCED_FD;; added.newfd++) {
    snprintf(path, sizeof path, "/proc/%u/fd/%u", request->pid, added.newfd);
    if (access(path, F_OK) < 0) break;
  }
  int fd = ioctl(syncs, SECCOMP_IOCTL_NOTIF_ADDFD, &added);
  close(file);
  return fd;
}

static void complete_next_sync(int syncs, const volatile double *sync_ms) {
  struct seccomp_notif request = {0};
  if (ioctl(syncs, SECCOMP_IOCTL_NOTIF_RECV, &request) < 0) return;
  for (double spent_ms = 0, left_ms; (left_ms = *sync_ms - spent_ms) > 0; spent_ms += STEP_MS)
    usleep(1000 * (left_ms < STEP_MS ? left_ms : STEP_MS));
  struct seccomp_notif_resp response = {.id = request.id};
  int call = request.data.nr;
  if (call == SYS_openat) {
    response.val = open_synced_file(syncs, &request);
    if (response.val < 0) response.error = -errno;
  } else if (call != SYS_fsync && call != SYS_fdatasync) {
    response.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
  }
  ioctl(syncs, SECCOMP_IOCTL_NOTIF_SEND, &response);
}

int main(int argc, char **argv) {
  if (argc < 3) errx(2, "usage: disk SETTING PROGRAM [ARGUMENT...]");
  const double *sync_ms = mmap(NULL, sizeof(double), PROT_READ, MAP_SHARED, open(argv[1], O_RDONLY | O_CLOEXEC), 0);
  if (sync_ms == MAP_FAILED) err(1, "cannot load %s", argv[1]);
  int syncs = intercept_syncs();
  /* The child is the disk, so that the program retains the process ID that its launcher knows. */
  pid_t child = fork();
  if (child == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (;;) complete_next_sync(syncs, sync_ms);
  }
  if (child > 0) execvp(argv[2], argv + 2);
  err(1, "cannot run %s", argv[2]);
}
