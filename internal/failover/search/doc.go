// Package search finds a server that answers, for the clients, the guard and the proxy. Package lines decides when to search.
// Each caller supplies its servers in its own order, and its own attempt: a login, or only the wait for INFO.
//
// [Search.Run] makes several attempts at a time, and ends with the first connection:
//
//  1. beginIfDue gets the servers. A [Resolver] can supply their addresses, also while DNS does not answer.
//  2. [Plan.Next] decides which server to try, and when.
//  3. try makes the attempt in a goroutine, and reports when it is late or has ended. [ReadInfo] reads a server's first line.
//  4. [Plan.Fail] records a failure. The [Backoff] after it depends on the work that the attempt has cost the server.
//  5. discardRest waits for the other attempts, and closes their connections.
//
// loginSlots limits the logins that doubts cause in a process.
package search
