package broker

import (
	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
)

// While a publisher handles a read, it collects output for a client, and sends it only
// afterwards. Until then, it holds a ticket for the client's outbox. So settle can wait for
// output that is collected and not sent yet, for example after an UNSUB.
//
// Tickets are counted in two groups: those before the last settle, and those after it. So settle
// waits only for the older ones. If it waited for new tickets, too, it might never return.

// sendTicket announces output to an outbox. Its value is its group, an index in outbox.tickets.
type sendTicket uint8

// takeTicket returns a ticket for output that the caller will send with sendWithTicket or sendShared.
func (o *outbox) takeTicket() sendTicket {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tickets[o.current]++
	return o.current
}

// settle waits until all tickets that exist now are used: their output is then sent or
// queued. Only the client's read loop may call it. The caller must hold no ticket itself,
// because two clients could then wait for each other.
func (o *outbox) settle() {
	o.mu.Lock()
	if o.tickets[o.current] == 0 { // the other group is empty, too, since the last settle
		o.mu.Unlock()
		return
	}
	o.current = 1 - o.current
	settled := make(chan struct{})
	o.settled = settled
	o.mu.Unlock()
	<-settled
}

// hasTickets reports whether settle would wait.
func (o *outbox) hasTickets() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.tickets[o.current] > 0
}

// sendWithTicket is like send, for announced output, and uses its ticket. b may be empty, if there
// is no output after all.
func (o *outbox) sendWithTicket(b []byte, t sendTicket) (congested bool) {
	o.mu.Lock()
	if settled := o.useTicketLocked(t); settled != nil {
		defer close(settled)
	}
	return o.sendPublishedLocked(b)
}

// useTicketLocked ends a ticket. If it was the last one that settle waits for, useTicketLocked
// returns the channel that wakes settle. The caller closes this channel after it has queued
// the ticket's output. So output of the client's read loop, such as a PONG, comes later.
func (o *outbox) useTicketLocked(t sendTicket) (settled chan struct{}) {
	o.tickets[t]--
	if t != o.current && o.tickets[t] == 0 {
		settled, o.settled = o.settled, nil
	}
	return settled
}

// sendShared is like sendWithTicket, for output that the caller sends to other clients, too. It
// copies only the bytes that the connection does not take at once.
func (o *outbox) sendShared(shared *sharedOutput, t sendTicket) (congested bool) {
	b := shared.buf
	o.mu.Lock()
	if settled := o.useTicketLocked(t); settled != nil {
		defer close(settled)
	}
	if o.closed || o.ending || o.writing || len(b) == 0 {
		return o.sendPublishedLocked(append(mem.Get(len(b)), b...))
	}
	o.writing = true // nothing is queued
	o.mu.Unlock()
	n, err := shared.tryWrite(o.conn)
	if err != nil {
		o.fail(closing.WriteError)
	} else if n < len(b) {
		o.queueFirst(append(mem.Get(len(b)-n), b[n:]...), 0, n > 0)
	}
	o.writeNow() // even if the outbox is closed: next may have to call endFunc
	return false
}
