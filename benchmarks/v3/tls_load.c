// gRPC load over mutual TLS, for which h2load has no option.
//
//     tls_load PORT CERT KEY CLIENTS SECONDS FIRST NEXT
//
// Each client connects to 127.0.0.1 and sends the file FIRST: the HTTP/2 preface and one call.
// After each response it sends the frames in NEXT on a new stream, until SECONDS have passed.
// With 0 seconds only the first call is made, and its time includes the handshake.  The server's
// certificate is not verified.
//
// Prints the number of failed calls, the microseconds of the run, and those of each call.

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum { DATA = 0, HEADERS = 1, RST_STREAM = 3, SETTINGS = 4, PING = 6 };
enum { END_STREAM = 1, ACK = 1, HEAD_BYTES = 9, BUFFER_BYTES = 8192, EVENTS_MAX = 256 };
enum { SILENCE_MS_MAX = 60000, CALLS_MAX = 1 << 24 };

typedef struct {
    unsigned char bytes[BUFFER_BYTES];
    int size;
} Buffer;

typedef struct {
    int socket;
    SSL *tls;
    BIO *incoming, *outgoing;
    Buffer unread;
    unsigned stream;  // 0 until the handshake has ended
    int has_message;
    long began_us;
} Client;

static Buffer first, next;
static long end_us, failed_count, calls_count, busy_count;
static int times_us[CALLS_MAX];

static long now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void require(int condition, const char *what) {
    if (!condition) {
        perror(what);
        exit(1);
    }
}

static void load(Buffer *buffer, const char *path) {
    FILE *file = fopen(path, "rb");
    require(file != NULL, path);
    buffer->size = fread(buffer->bytes, 1, BUFFER_BYTES, file);
    require(feof(file), path);
    fclose(file);
}

static int frame_bytes(const unsigned char *frame) {
    return HEAD_BYTES + (frame[0] << 16 | frame[1] << 8 | frame[2]);
}

// The socket blocks for writing, which a single small call never has to wait for.
static void flush(Client *client) {
    unsigned char bytes[BUFFER_BYTES];
    int size;
    while ((size = BIO_read(client->outgoing, bytes, sizeof bytes)) > 0)
        send(client->socket, bytes, size, MSG_NOSIGNAL);
}

static void call_again(Client *client, long time_us) {
    client->stream += 2;
    client->began_us = time_us;
    unsigned stream = htonl(client->stream);
    for (int at = 0; at < next.size; at += frame_bytes(next.bytes + at))
        memcpy(next.bytes + at + 5, &stream, sizeof stream);
    SSL_write(client->tls, next.bytes, next.size);
}

// A call that the server rejects ends without a message.
static void end_call(Client *client) {
    long time_us = now_us();
    require(calls_count < CALLS_MAX, "too many calls");
    times_us[calls_count++] = time_us - client->began_us;
    failed_count += !client->has_message;
    client->has_message = 0;
    if (time_us < end_us) {
        call_again(client, time_us);
    } else {
        client->began_us = 0;
        busy_count--;
    }
}

static void handle_frame(Client *client, unsigned char *frame) {
    int type = frame[3], flags = frame[4];
    if (type == DATA) {
        client->has_message = 1;
    } else if (type == RST_STREAM || (type == HEADERS && flags & END_STREAM)) {
        unsigned stream = htonl(client->stream);
        if (client->began_us && !memcmp(frame + 5, &stream, sizeof stream)) end_call(client);
    } else if (type == SETTINGS && !(flags & ACK)) {
        SSL_write(client->tls, (unsigned char[HEAD_BYTES]){0, 0, 0, SETTINGS, ACK}, HEAD_BYTES);
    } else if (type == PING && !(flags & ACK)) {
        frame[4] = ACK;
        SSL_write(client->tls, frame, frame_bytes(frame));
    }
}

static void read_frames(Client *client) {
    Buffer *unread = &client->unread;
    while (BIO_pending(client->incoming) || SSL_pending(client->tls)) {
        require(unread->size < BUFFER_BYTES, "a frame is too large");
        int size = SSL_read(client->tls, unread->bytes + unread->size, BUFFER_BYTES - unread->size);
        if (size <= 0) return;
        unread->size += size;
        unsigned char *at = unread->bytes, *end = at + unread->size;
        for (; end - at >= HEAD_BYTES && end - at >= frame_bytes(at); at += frame_bytes(at))
            handle_frame(client, at);
        unread->size = end - at;
        memmove(unread->bytes, at, unread->size);
    }
}

static void receive(Client *client) {
    unsigned char bytes[BUFFER_BYTES];
    int size = recv(client->socket, bytes, sizeof bytes, 0);
    if (size <= 0) {
        close(client->socket);
        failed_count += client->began_us != 0;
        busy_count -= client->began_us != 0;
        return;
    }
    BIO_write(client->incoming, bytes, size);
    if (!client->stream && SSL_do_handshake(client->tls) == 1) {
        client->stream = 1;
        SSL_write(client->tls, first.bytes, first.size);
    }
    if (client->stream) read_frames(client);
    flush(client);
}

static void serve_until_idle(int poller) {
    struct epoll_event events[EVENTS_MAX];
    while (busy_count > 0) {
        int count = epoll_wait(poller, events, EVENTS_MAX, SILENCE_MS_MAX);
        require(count > 0, "no response");
        for (int at = 0; at < count; at++) receive(events[at].data.ptr);
    }
}

// Prepares the ClientHello, so that all of them can be sent at once.
static void prepare(Client *client, SSL_CTX *context) {
    client->tls = SSL_new(context);
    client->incoming = BIO_new(BIO_s_mem());
    client->outgoing = BIO_new(BIO_s_mem());
    SSL_set_bio(client->tls, client->incoming, client->outgoing);
    SSL_connect(client->tls);
}

static void dial(Client *client, int port, int poller) {
    struct sockaddr_in address = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {0}};
    client->socket = socket(AF_INET, SOCK_STREAM, 0);
    require(!connect(client->socket, (struct sockaddr *)&address, sizeof address), "connect");
    setsockopt(client->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    struct epoll_event event = {EPOLLIN, {.ptr = client}};
    require(!epoll_ctl(poller, EPOLL_CTL_ADD, client->socket, &event), "epoll_ctl");
}

int main(int count, char **words) {
    require(count == 8, "usage: tls_load PORT CERT KEY CLIENTS SECONDS FIRST NEXT");
    int clients_count = atoi(words[4]), seconds = atoi(words[5]), poller = epoll_create1(0);
    load(&first, words[6]);
    load(&next, words[7]);
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    require(SSL_CTX_use_certificate_chain_file(context, words[2]) == 1, words[2]);
    require(SSL_CTX_use_PrivateKey_file(context, words[3], SSL_FILETYPE_PEM) == 1, words[3]);
    SSL_CTX_set_alpn_protos(context, (const unsigned char *)"\2h2", 3);
    Client *clients = calloc(clients_count, sizeof(Client)), *last = clients + clients_count;
    require(clients != NULL, "calloc");
    for (Client *client = clients; client < last; client++) prepare(client, context);

    long began_us = now_us();
    for (Client *client = clients; client < last; client++) dial(client, atoi(words[1]), poller);
    for (Client *client = clients; client < last; client++) {
        client->began_us = began_us;
        flush(client);
    }
    busy_count = clients_count;
    serve_until_idle(poller);

    if (seconds) {
        require(!failed_count, "a first call has failed");
        calls_count = 0;
        began_us = now_us();
        end_us = began_us + seconds * 1000000L;
        for (Client *client = clients; client < last; client++) {
            call_again(client, began_us);
            flush(client);
        }
        busy_count = clients_count;
        serve_until_idle(poller);
    }
    printf("%ld\n%ld\n", failed_count, now_us() - began_us);
    for (long at = 0; at < calls_count; at++) printf("%d\n", times_us[at]);
    return 0;
}
