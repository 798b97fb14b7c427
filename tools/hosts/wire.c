/*
 * `wire LINKS COUNT` creates the TUN devices wire0, wire1, … and forwards IPv4 packets between them, with the delay and
 * loss of each link. Unlike a TCP proxy, it leaves retransmission and congestion control to the real endpoints, and
 * unlike netem, it needs no optional kernel module.
 *
 * LINKS is a file of COUNT × COUNT `Link` records, which wire.ts changes while this program runs. A packet goes to the
 * device whose number is the last byte of its destination, modulo COUNT. The program prints a line when the devices
 * exist, and exits when its standard input closes.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

enum { READS_PER_TURN = 32, IDLE_WAIT_MS = 500 };

/* One direction between two hosts. Only the TCP connections that were opened in its current generation pass. */
typedef struct {
  double delay_ms, jitter_ms, loss, generation;
} Link;

typedef struct Packet {
  STAILQ_ENTRY(Packet) queue;
  double due_ms;
  size_t size;
  char data[];
} Packet;

typedef struct {
  /* Packets leave in order, so jitter does not look like loss to TCP. */
  STAILQ_HEAD(, Packet) in_flight;
  /* The generation of each connection, indexed by the XOR of its ports. */
  uint8_t generations[1 << 16];
} Traffic;

static int count;
static const volatile Link *links;
static Traffic *traffic;
/* The devices, followed by standard input. */
static struct pollfd *inputs;

static double now_ms(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return 1e3 * time.tv_sec + 1e-6 * time.tv_nsec;
}

static int create_device(int number) {
  struct ifreq device = {.ifr_flags = IFF_TUN | IFF_NO_PI};
  snprintf(device.ifr_name, IFNAMSIZ, "wire%d", number);
  int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
  if (fd < 0 || ioctl(fd, TUNSETIFF, &device) < 0) err(1, "cannot create a device through /dev/net/tun");
  return fd;
}

/* Records new TCP connections, and returns false for a packet of one from an earlier generation. */
static bool track_connection(int link, const struct iphdr *ip) {
  if (ip->protocol != IPPROTO_TCP) return true;
  const struct tcphdr *tcp = (const void *)((const char *)ip + 4 * ip->ihl);
  uint8_t *generation = &traffic[link].generations[tcp->source ^ tcp->dest];
  if (tcp->syn) *generation = links[link].generation;
  return *generation == links[link].generation;
}

/* Queues or drops the next packet that a host has sent. Returns false if there is none. */
static bool receive(int host) {
  static union {
    struct iphdr ip;
    char data[IP_MAXPACKET];
  } buffer;
  ssize_t size = read(inputs[host].fd, &buffer, sizeof buffer);
  if (size <= 0) return false;
  int link = host * count + (ntohl(buffer.ip.daddr) & 0xff) % count;
  if (buffer.ip.version != 4 || !track_connection(link, &buffer.ip) || drand48() < links[link].loss) return true;
  Packet *packet = malloc(sizeof(Packet) + size);
  if (packet == NULL) err(1, "cannot queue a packet");
  packet->due_ms = now_ms() + links[link].delay_ms + links[link].jitter_ms * drand48();
  packet->size = size;
  memcpy(packet->data, buffer.data, size);
  STAILQ_INSERT_TAIL(&traffic[link].in_flight, packet, queue);
  return true;
}

/* Delivers the packets that are due, and returns the time at which the next one is. */
static double deliver(void) {
  double start_ms = now_ms(), next_ms = start_ms + IDLE_WAIT_MS;
  for (int link = 0; link < count * count; link++) {
    Packet *packet;
    while ((packet = STAILQ_FIRST(&traffic[link].in_flight)) != NULL && packet->due_ms <= start_ms) {
      if (write(inputs[link % count].fd, packet->data, packet->size) < 0) warn("cannot deliver a packet");
      STAILQ_REMOVE_HEAD(&traffic[link].in_flight, queue);
      free(packet);
    }
    if (packet != NULL && packet->due_ms < next_ms) next_ms = packet->due_ms;
  }
  return next_ms;
}

int main(int argc, char **argv) {
  if (argc != 3 || (count = atoi(argv[2])) < 1) errx(2, "usage: wire LINKS COUNT");
  links = mmap(NULL, count * count * sizeof(Link), PROT_READ, MAP_SHARED, open(argv[1], O_RDONLY), 0);
  traffic = calloc(count * count, sizeof(Traffic));
  inputs = calloc(count + 1, sizeof(struct pollfd));
  if (links == MAP_FAILED || traffic == NULL || inputs == NULL) err(1, "cannot load %s", argv[1]);
  for (int link = 0; link < count * count; link++) STAILQ_INIT(&traffic[link].in_flight);
  for (int host = 0; host <= count; host++) {
    inputs[host].fd = host < count ? create_device(host) : STDIN_FILENO;
    inputs[host].events = POLLIN;
  }
  srand48(now_ms());
  /* The default timer slack would add 50 µs to every delay. */
  prctl(PR_SET_TIMERSLACK, 1);
  dprintf(STDOUT_FILENO, "ready\n");

  while (inputs[count].revents == 0) {
    double next_ms = deliver(), wait_ms = next_ms - now_ms();
    struct timespec timeout = {.tv_nsec = wait_ms > 0 ? 1e6 * wait_ms : 0};
    ppoll(inputs, count + 1, &timeout, NULL);
    for (int host = 0; host < count; host++) {
      int reads_left = inputs[host].revents ? READS_PER_TURN : 0;
      while (reads_left > 0 && receive(host)) reads_left--;
    }
  }
}
