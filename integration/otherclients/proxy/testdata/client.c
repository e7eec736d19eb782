// The client program for nats.c. doc_test.go describes its arguments and its lines.
// The tasks ignore the errors of single messages: the test sees which are missing.
#include <nats/nats.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static natsConnection *nc;
static jsCtx *js;
static const char *name;

// nats_Now is not the wall clock in all versions.
static long long now(void) {
	struct timespec t;
	clock_gettime(CLOCK_REALTIME, &t);
	return t.tv_sec * 1000LL + t.tv_nsec / 1000000;
}

static void report(const char *kind, const char *value) { fprintf(stderr, "%s %s %lld\n", kind, value, now()); }

static void must(natsStatus status) {
	if (status != NATS_OK) {
		fprintf(stderr, "%s\n", natsStatus_GetText(status));
		nats_PrintLastErrorStack(stderr);
		_Exit(1);
	}
}

// every calls f with 1, 2, 3 ... It catches up after a delay, so that the rate is right.
static void *every(int millis, void (*f)(const char *n)) {
	char text[24];
	for (long long n = 1, began = now();; n++) {
		snprintf(text, sizeof text, "%lld", n);
		f(text);
		long long wait = began + n * millis - now();
		if (wait > 0) nats_Sleep(wait);
	}
	return NULL;
}

static void publish_one(const char *n) {
	char subject[64];
	snprintf(subject, sizeof subject, "out.%s", name);
	report("sent", n);
	natsConnection_PublishString(nc, subject, n);
}

static void flood_one(const char *n) {
	static const char data[25000];
	natsConnection_Publish(nc, "flood", data, sizeof data);
}

static void request_one(const char *n) {
	natsMsg *reply;
	if (natsConnection_RequestString(&reply, nc, "echo", n, 1000) != NATS_OK) return;
	if (strcmp(natsMsg_GetData(reply), n) == 0) report("reply", n);
	else report("error", "wrong-reply");
	natsMsg_Destroy(reply);
}

static void count_once(const char *unused) {
	natsStatistics *stats;
	uint64_t messages;
	char text[24];
	must(natsStatistics_Create(&stats));
	must(natsConnection_GetStats(nc, stats));
	must(natsStatistics_GetCounts(stats, NULL, NULL, &messages, NULL, NULL));
	natsStatistics_Destroy(stats);
	snprintf(text, sizeof text, "%llu", (unsigned long long)messages);
	report("count", text);
}

static void *count(void *unused) { return every(500, count_once); }
static void *publish(void *unused) { return every(20, publish_one); }
static void *flood(void *unused) { return every(5, flood_one); }
static void *request(void *unused) { return every(20, request_one); }

static void on_request(natsConnection *nc, natsSubscription *sub, natsMsg *m, void *unused) {
	natsConnection_PublishString(nc, natsMsg_GetReply(m), natsMsg_GetData(m));
	natsMsg_Destroy(m);
}

static void *respond(void *unused) {
	natsSubscription *sub;
	char subject[64];
	snprintf(subject, sizeof subject, "ask.%s", name);
	must(natsConnection_Subscribe(&sub, nc, subject, on_request, NULL));
	return NULL;
}

static void *pull(void *unused) {
	natsSubscription *sub;
	must(js_PullSubscribe(&sub, js, "jobs", name, NULL, NULL, NULL));
	for (;;) {
		natsMsgList list = {0};
		if (natsSubscription_Fetch(&list, sub, 10, 1000, NULL) != NATS_OK) nats_Sleep(20);
		for (int i = 0; i < list.Count; i++) {
			report("pull", natsMsg_GetData(list.Msgs[i]));
			natsMsg_Ack(list.Msgs[i], NULL);
		}
		natsMsgList_Destroy(&list);
	}
	return NULL;
}

static void *watch(void *unused) {
	kvStore *bucket;
	kvWatcher *watcher;
	must(js_KeyValue(&bucket, js, "STATE"));
	must(kvStore_WatchAll(&watcher, bucket, NULL));
	for (;;) {
		kvEntry *entry = NULL; // NULL follows the initial values
		natsStatus status = kvWatcher_Next(&entry, watcher, 60000);
		if (status != NATS_TIMEOUT) must(status);
		if (entry != NULL) report("watch", kvEntry_ValueString(entry));
		kvEntry_Destroy(entry);
	}
	return NULL;
}

static void on_feed(natsConnection *nc, natsSubscription *sub, natsMsg *m, void *unused) {
	report("feed", natsMsg_GetData(m));
	natsMsg_Destroy(m);
}

static void on_reconnect(natsConnection *nc, void *unused) {
	char url[256] = "", **servers;
	int count;
	must(natsConnection_GetServers(nc, &servers, &count));
	for (int i = 0; i < count; i++) {
		report("known", servers[i]);
		free(servers[i]);
	}
	free(servers);
	natsConnection_GetConnectedUrl(nc, url, sizeof url);
	report("reconnected", url);
}

int main(int argc, char **argv) {
	static const struct {
		const char *name;
		void *(*run)(void *);
	} tasks[] = {{"publish", publish}, {"flood", flood}, {"request", request}, {"respond", respond}, {"pull", pull}, {"watch", watch},
		{"count", count}};
	natsOptions *options;
	natsSubscription *sub;
	pthread_t thread;
	name = argv[2];
	must(natsOptions_Create(&options));
	must(natsOptions_SetURL(options, argv[1]));
	must(natsOptions_SetName(options, name));
	must(natsOptions_SetReconnectedCB(options, on_reconnect, NULL));
	must(natsConnection_Connect(&nc, options));
	must(natsConnection_JetStream(&js, nc, NULL));
	must(natsConnection_Subscribe(&sub, nc, "feed", on_feed, NULL));
	for (int i = 3; i < argc; i++) {
		for (size_t k = 0; k < sizeof tasks / sizeof *tasks; k++) {
			if (strcmp(argv[i], tasks[k].name) == 0 && pthread_create(&thread, NULL, tasks[k].run, NULL) != 0) must(NATS_SYS_ERROR);
		}
	}
	puts("ready");
	fflush(stdout);
	while (!natsConnection_IsClosed(nc)) nats_Sleep(100);
	must(NATS_CONNECTION_CLOSED);
}
