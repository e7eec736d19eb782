package output

import "vigil/broker/internal/service"

// A large stored message that may be sent at once is not copied: it is a [service.Loan] until a socket has taken it.
// The store never changes the memory of such a message, not even for a secure deletion.

// StoredMessage is like Message, for a payload from the store. The caller must then call MoveToEarly or FillGaps.
func (o *Buffer) StoredMessage(target, subject, reply, header, payload []byte) {
	o.message(target, subject, reply, header, payload, len(payload) >= service.MinLoan)
}

// FillGaps copies the lent payloads into Data.
func (o *Buffer) FillGaps() {
	for _, loan := range o.loans {
		copy(o.Data[loan.At:], loan.Payload)
	}
	o.loans = EmptiedLoans(o.loans)
}

// MoveToEarly moves Data[offset:] to Early, together with its loans. Data must have no gap before offset.
func (o *Buffer) MoveToEarly(offset int) {
	if len(o.loans) == 0 {
		MoveEnd(&o.Data, offset, &o.Early)
		return
	}
	o.Early = grow(o.Early, len(o.Data)-offset)
	next := offset
	for _, loan := range o.loans {
		o.Early = append(o.Early, o.Data[next:loan.At]...)
		o.EarlyLoans = append(o.EarlyLoans, service.Loan{At: len(o.Early), Payload: loan.Payload})
		o.Early, next = o.Early[:len(o.Early)+len(loan.Payload)], loan.At+len(loan.Payload)
	}
	o.Early = append(o.Early, o.Data[next:]...)
	o.Data, o.loans = o.Data[:offset], EmptiedLoans(o.loans)
}

// EmptiedLoans returns a used list for reuse. It keeps no payload in memory.
func EmptiedLoans(loans []service.Loan) []service.Loan {
	clear(loans)
	return loans[:0]
}
