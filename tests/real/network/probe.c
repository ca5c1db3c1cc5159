/* The program of the tests' containers. It is linked once with glibc and once with musl, whose resolvers differ.
 *
 *   probe lookup NAME              print the IPv4 addresses of a name
 *   probe get HOST PORT [PATH]     print the body of the answer to a GET request
 *   probe serve PORT [TEXT]        answer every request with "TEXT CLIENT-ADDRESS"; TEXT defaults to the host name
 *
 * The server exits at once on SIGTERM. It has four special paths: /bytes/N answers with N bytes, /sleep/N answers
 * after N milliseconds, /queries/N after N requests to the server "db", and /headers with the head of the request.
 * It accepts a WebSocket that has the sample key of RFC 6455, and keeps it open.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

static char text[256];

static struct addrinfo *resolve(const char *name, const char *port) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    int error = getaddrinfo(name, port, &hints, &found);
    if (error)
        errx(1, "%s: %s", name, gai_strerror(error));
    return found;
}

static int lookup(const char *name) {
    for (struct addrinfo *each = resolve(name, NULL); each; each = each->ai_next)
        if (each->ai_family == AF_INET)
            puts(inet_ntoa(((struct sockaddr_in *)each->ai_addr)->sin_addr));
    return 0;
}

static int get(const char *host, const char *port, const char *path) {
    struct addrinfo *found = resolve(host, port);
    int connection = socket(found->ai_family, SOCK_STREAM, 0);
    if (connect(connection, found->ai_addr, found->ai_addrlen))
        err(1, "%s:%s", host, port);
    dprintf(connection, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n", path, host);
    FILE *in = fdopen(connection, "r");
    char buffer[65536];
    int status = 0;
    while (fgets(buffer, sizeof buffer, in) && strcmp(buffer, "\r\n"))
        sscanf(buffer, "HTTP/%*s %d", &status);
    for (size_t size; (size = fread(buffer, 1, sizeof buffer, in));)
        fwrite(buffer, 1, size, stdout);
    if (ferror(in))
        err(1, "%s:%s", host, port);
    if (status != 200)
        errx(1, "%s:%s: status %d", host, port, status);
    return 0;
}

/* Read a request, and keep as much of its head as fits; returns 0 at the end of the connection. */
static int read_request(FILE *in, char *head, size_t size) {
    char line[2048];
    long length = 0;
    *head = 0;
    while (fgets(line, sizeof line, in)) {
        if (!strcmp(line, "\r\n")) {
            while (length-- > 0 && getc(in) != EOF) {}
            return 1;
        }
        if (!strncasecmp(line, "content-length:", 15))
            length = atol(line + 15);
        strncat(head, line, size - strlen(head) - 1);
    }
    return 0;
}

/* Send requests to the server "db" in turn, on one new connection. */
static void query(long count) {
    struct addrinfo *found = resolve("db", "80");
    int connection = socket(found->ai_family, SOCK_STREAM, 0);
    if (connect(connection, found->ai_addr, found->ai_addrlen))
        err(1, "db");
    FILE *in = fdopen(connection, "r");
    for (char head[256]; count > 0; count--) {
        dprintf(connection, "GET / HTTP/1.1\r\n\r\n");
        if (!read_request(in, head, sizeof head))
            errx(1, "db has closed the connection");
    }
    fclose(in);
    freeaddrinfo(found);
}

static void *converse(void *argument) {
    static const char zeros[65536];
    int connection = (long)argument;
    struct sockaddr_in peer;
    char address[INET_ADDRSTRLEN], usual[300], head[8192];
    getpeername(connection, (struct sockaddr *)&peer, &(socklen_t){sizeof peer});
    snprintf(usual, sizeof usual, "%s %s\n", text, inet_ntop(AF_INET, &peer.sin_addr, address, sizeof address));
    FILE *in = fdopen(connection, "r"), *out = fdopen(dup(connection), "w");
    while (read_request(in, head, sizeof head)) {
        if (strcasestr(head, "upgrade: websocket")) {
            dprintf(connection, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
                                "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n");
            while (getc(in) != EOF) {}
            break;
        }
        long filler = 0, delay_ms, queries;
        const char *body = strstr(head, " /headers ") ? head : usual;
        if (sscanf(head, "%*s /bytes/%ld", &filler) == 1)
            body = "";
        if (sscanf(head, "%*s /sleep/%ld", &delay_ms) == 1)
            usleep(delay_ms * 1000);
        if (sscanf(head, "%*s /queries/%ld", &queries) == 1)
            query(queries);
        fprintf(out, "HTTP/1.1 200 OK\r\nContent-Length: %ld\r\n\r\n%s", filler + (long)strlen(body), body);
        for (long size = sizeof zeros; filler > 0 && !ferror(out); filler -= size)
            fwrite(zeros, 1, filler < size ? filler : size, out);
        if (fflush(out) || strcasestr(head, "connection: close") || strstr(head, " HTTP/1.0\r"))
            break;
    }
    fclose(in);
    fclose(out);
    return NULL;
}

static int serve(const char *port) {
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_port = htons(atoi(port))};
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    signal(SIGTERM, _exit); /* the first process of a container has no default handlers */
    signal(SIGPIPE, SIG_IGN);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    if (bind(listener, (struct sockaddr *)&own, sizeof own) || listen(listener, 1024))
        err(1, "port %s", port);
    for (;;) {
        long connection = accept(listener, NULL, NULL);
        pthread_t thread;
        if (connection >= 0 && !pthread_create(&thread, NULL, converse, (void *)connection))
            pthread_detach(thread);
    }
}

int main(int count, char **words) {
    if (count == 3 && !strcmp(words[1], "lookup"))
        return lookup(words[2]);
    if (count >= 4 && !strcmp(words[1], "get"))
        return get(words[2], words[3], count > 4 ? words[4] : "/");
    if (count >= 3 && !strcmp(words[1], "serve")) {
        if (count > 3)
            snprintf(text, sizeof text, "%s", words[3]);
        else
            gethostname(text, sizeof text - 1);
        return serve(words[2]);
    }
    errx(2, "usage: probe lookup NAME | get HOST PORT [PATH] | serve PORT [TEXT]");
}
