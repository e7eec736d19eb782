// Package search finds a server that answers, for the clients, the guard and the proxy. Package lines decides when to search.
// Each host supplies its servers in its own order, and its own attempt: a login, or only the wait for INFO.
//
//	search     makes the attempts that the plan wants, several at a time
//	attempt    one attempt, and what happens if it is late
//	timeouts   decides when an attempt is late, and when it fails
//	plan       decides which server to try, and when
//	backoff    decides how long to wait after a failure, by the work that the attempt has cost the server
//	slots      limits the logins that doubts cause in a process
//	resolver   finds the addresses of the servers, also while DNS does not answer
//	info       reads a server's first line
package search
