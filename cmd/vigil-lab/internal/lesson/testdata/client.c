/*
 * The lesson's client, to test the server with. It treats any data as an answer to its
 * PING, and does not answer PINGs itself. SECOND is the number of milliseconds for a second
 * of the lesson. Usage: client HOST PORT
 */
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#ifndef SECOND
#define SECOND 1000
#endif

enum { PING = 1, IDLE = 10, INTERVAL = 3, PROBES = 3 };

struct message {
	uint32_t type;
	char data[1024];
};

static int fail(const char *what)
{
	perror(what);
	return 1;
}

int main(int argc, char **argv)
{
	struct sockaddr_in to = {.sin_family = AF_INET};
	struct message m;
	char bytes[4096];
	int unanswered = 0, timeout = IDLE * SECOND;

	if (argc != 3 || inet_pton(AF_INET, argv[1], &to.sin_addr) != 1) {
		fprintf(stderr, "usage: client HOST PORT\n");
		return 2;
	}
	to.sin_port = htons(atoi(argv[2]));
	setvbuf(stdout, NULL, _IOLBF, 0);
	struct pollfd s = {.fd = socket(AF_INET, SOCK_STREAM, 0), .events = POLLIN};
	if (s.fd < 0 || connect(s.fd, (struct sockaddr *)&to, sizeof to) < 0)
		return fail("connect");
	for (;;) {
		int ready = poll(&s, 1, timeout);
		if (ready < 0)
			return fail("poll");
		if (ready == 0) {
			if (unanswered == PROBES) {
				printf("connection dead\n");
				return 1;
			}
			printf("sending heartbeat #%d\n", ++unanswered);
			memset(m.data, 'x', sizeof m.data);
			m.type = htonl(PING);
			if (send(s.fd, &m, sizeof m, MSG_NOSIGNAL) < 0)
				return fail("send");
			timeout = INTERVAL * SECOND;
			continue;
		}
		ssize_t n = read(s.fd, bytes, sizeof bytes);
		if (n < 0)
			return fail("read");
		if (n == 0) {
			printf("server terminated\n");
			return 1;
		}
		printf("received heartbeat, make heartbeats to 0\n");
		unanswered = 0;
		timeout = IDLE * SECOND;
	}
}
