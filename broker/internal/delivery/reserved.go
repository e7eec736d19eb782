package delivery

// reservedQueue is a queue group that clients may not use, as in nats-server.
const reservedQueue = "_sys_"

// As in nats-server, clients may not publish to these subjects, or use these reply subjects. Most are
// for messages between the servers of a cluster. This broker has no cluster, but a client may forward
// its messages to a cluster. In the cluster, such a message would look as if a server had sent it.
// $JS is reserved because a responder would send an ack or a request to JetStream in the requester's place.
var (
	reservedSubjects = []prefix{{"_GR_.", 1}, {"$GR.", 1}}
	raftSubjects     = []prefix{{"$NRG.", 0}} // only users of the system account may publish to them
	reservedReplies  = []prefix{{"_R_.", 0}, {"_GR_.", 1}, {"$GR.", 1}, {"$JS.", 1}}
)

// prefix is a reserved start of a subject. At least minRest bytes must follow it.
type prefix struct {
	text    string
	minRest int
}

func hasReservedPrefix(s []byte, prefixes []prefix) bool {
	if len(s) == 0 || s[0] != '_' && s[0] != '$' {
		return false
	}
	for _, p := range prefixes {
		if len(s) >= len(p.text)+p.minRest && string(s[:len(p.text)]) == p.text {
			return true
		}
	}
	return false
}
