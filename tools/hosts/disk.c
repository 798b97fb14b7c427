/*
 * `disk SETTING PROGRAM [ARGUMENT...]` becomes PROGRAM, on a simulated disk that completes one fsync or fdatasync at a
 * time. The file SETTING holds a double, the duration of a sync in milliseconds, which may change at any time.
 *
 * No sync reaches the real disk, which all hosts share. A seccomp filter intercepts the calls, because LD_PRELOAD would
 * miss those of Go programs such as etcd.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

/* A sync in progress checks this often whether the setting has changed. */
enum { STEP_MS = 50 };

/* Returns the descriptor that receives the syncs of this process and its descendants. */
static int intercept_syncs(void) {
  struct sock_filter filter[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  };
  struct sock_fprog program = {.len = sizeof filter / sizeof *filter, .filter = filter};
  int syncs = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &program);
  if (syncs < 0) err(1, "cannot install the seccomp filter");
  return syncs;
}

static void complete_next_sync(int syncs, const volatile double *sync_ms) {
  struct seccomp_notif request = {0};
  if (ioctl(syncs, SECCOMP_IOCTL_NOTIF_RECV, &request) < 0) return;
  for (double spent_ms = 0, left_ms; (left_ms = *sync_ms - spent_ms) > 0; spent_ms += STEP_MS)
    usleep(1000 * (left_ms < STEP_MS ? left_ms : STEP_MS));
  struct seccomp_notif_resp success = {.id = request.id};
  ioctl(syncs, SECCOMP_IOCTL_NOTIF_SEND, &success);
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
