/* delay NAME: a TUN device that returns each packet late. Unlike netem, it works with every kernel.
 *
 * Each line of input sets the delay in microseconds, and is acknowledged with a line. The end of input ends it.
 * Segmentation offload lets TCP pass in packets of 64 KiB, which keeps bulk transfers cheap.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <net/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

struct packet {
    STAILQ_ENTRY(packet) next;
    long due_us;
    size_t size;
    char data[];
};

static STAILQ_HEAD(, packet) queue = STAILQ_HEAD_INITIALIZER(queue);

static long now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static int open_device(const char *name) {
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    strncpy(request.ifr_name, name, IFNAMSIZ - 1);
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) || ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4))
        err(1, "%s", name);
    return device;
}

static void receive(int device, long delay_us) {
    static char buffer[1 << 17];
    ssize_t size;
    while ((size = read(device, buffer, sizeof buffer)) > 0) {
        struct packet *packet = malloc(sizeof *packet + size);
        if (!packet)
            err(1, "malloc");
        packet->due_us = now_us() + delay_us;
        packet->size = size;
        memcpy(packet->data, buffer, size);
        STAILQ_INSERT_TAIL(&queue, packet, next);
    }
}

/* Returns the microseconds until the next packet is due, or 0 if none is left. */
static long send_due(int device) {
    struct packet *packet;
    while ((packet = STAILQ_FIRST(&queue))) {
        long wait_us = packet->due_us - now_us();
        if (wait_us > 0)
            return wait_us;
        if (write(device, packet->data, packet->size) < 0)
            warn("a packet is lost");
        STAILQ_REMOVE_HEAD(&queue, next);
        free(packet);
    }
    return 0;
}

int main(int count, char **arguments) {
    if (count != 2)
        errx(2, "usage: delay NAME");
    int device = open_device(arguments[1]);
    struct pollfd sources[] = {{device, POLLIN}, {STDIN_FILENO, POLLIN}};
    long delay_us = 0;
    for (;;) {
        long wait_us = send_due(device);
        struct timespec timeout = {wait_us / 1000000, wait_us % 1000000 * 1000};
        ppoll(sources, 2, wait_us ? &timeout : NULL, NULL);
        if (sources[0].revents)
            receive(device, delay_us);
        if (sources[1].revents) {
            if (scanf("%ld", &delay_us) != 1)
                return 0;
            dprintf(STDOUT_FILENO, "ok\n");
        }
    }
}
