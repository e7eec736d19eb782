package fault

import (
	"encoding/binary"
	"math"
	"strings"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// The offsets of fields in a TCP header.
const (
	sourcePortOffset      = 0
	destinationPortOffset = 2
	flagsOffset           = 13
)

// filter is one nftables chain in a namespace. Its rules drop or reject packets, and count them. Each rule
// has a tag, by which it can be found again. A tag is a path such as "p2-/drop/all": a call for "p2-/drop"
// also affects the rules below it.
type filter struct {
	// Fixed after construction.
	ns    netns.NsHandle // not closed by the filter
	table *nftables.Table
	chain *nftables.Chain

	// mu is held while rules are listed or changed. The kernel sends a long list in parts, and skips rules if earlier
	// ones are removed meanwhile.
	mu sync.Mutex
}

// newFilter returns a filter that accepts packets by default. Call create to create it in the
// kernel.
func newFilter(ns netns.NsHandle, family nftables.TableFamily, name string, hook *nftables.ChainHook, priority *nftables.ChainPriority) *filter {
	table := &nftables.Table{Name: "vigil", Family: family}
	accept := nftables.ChainPolicyAccept
	return &filter{ns: ns, table: table, chain: &nftables.Chain{
		Name:     name,
		Table:    table,
		Type:     nftables.ChainTypeFilter,
		Hooknum:  hook,
		Priority: priority,
		Policy:   &accept,
	}}
}

// newForwardFilter returns a filter for packets that a bridge or router forwards.
func newForwardFilter(ns netns.NsHandle, family nftables.TableFamily) *filter {
	return newFilter(ns, family, "forward", nftables.ChainHookForward, nftables.ChainPriorityFilter)
}

// newArrivalFilter returns a filter for packets that arrive in a namespace. It runs before all
// other processing.
func newArrivalFilter(ns netns.NsHandle) *filter {
	return newFilter(ns, nftables.TableFamilyIPv4, "arrival", nftables.ChainHookPrerouting, nftables.ChainPriorityRaw)
}

// conn returns a connection to nftables, which need not be closed: it opens a new netlink socket for each
// operation.
func (f *filter) conn() (*nftables.Conn, error) {
	return nftables.New(nftables.WithNetNSFd(int(f.ns)))
}

// create creates the chain in the kernel, without rules. It adds the example rules and removes them
// again. So it returns an error if the kernel does not support such rules.
func (f *filter) create(examples ...*nftables.Rule) error {
	c, err := f.conn()
	if err != nil {
		return err
	}
	c.AddTable(f.table)
	c.AddChain(f.chain)
	for _, r := range examples {
		c.AddRule(r)
	}
	c.FlushChain(f.chain)
	return c.Flush()
}

// replace removes the rules at and below tag, and adds others, in one transaction. It returns the packet
// count of the removed rules.
func (f *filter) replace(tag string, add ...*nftables.Rule) (packets uint64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, removed, err := f.rules(tag)
	if err != nil || len(removed)+len(add) == 0 {
		return 0, err
	}
	for _, r := range removed {
		if err := c.DelRule(r); err != nil {
			return 0, err
		}
	}
	for _, r := range add {
		c.AddRule(r)
	}
	if err := c.Flush(); err != nil {
		return 0, err
	}
	return sum(removed), nil
}

// count returns the packet count of the rules at and below tag.
func (f *filter) count(tag string) (packets uint64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, rules, err := f.rules(tag)
	return sum(rules), err
}

// rules returns the rules at and below tag, with their counters, and a connection to change them. The caller
// must hold f.mu.
func (f *filter) rules(tag string) (*nftables.Conn, []*nftables.Rule, error) {
	c, err := f.conn()
	if err != nil {
		return nil, nil, err
	}
	all, err := c.GetRules(f.table, f.chain)
	if err != nil {
		return nil, nil, err
	}
	found := all[:0]
	for _, r := range all {
		if strings.HasPrefix(string(r.UserData)+"/", tag+"/") {
			found = append(found, r)
		}
	}
	return c, found, nil
}

// rule returns a rule that counts packets that match all conditions, and applies verdict to them.
func (f *filter) rule(tag string, verdict expr.Any, conditions ...[]expr.Any) *nftables.Rule {
	var all []expr.Any
	for _, c := range conditions {
		all = append(all, c...)
	}
	return &nftables.Rule{
		Table:    f.table,
		Chain:    f.chain,
		UserData: []byte(tag),
		Exprs:    append(all, &expr.Counter{}, verdict),
	}
}

// dropVerdict returns the verdict that drops a packet.
func dropVerdict() expr.Any { return &expr.Verdict{Kind: expr.VerdictDrop} }

// onPort matches packets by their interface: packets that enter (FromHost) or leave (ToHost) through an
// interface whose name begins with prefix.
func onPort(prefix string, dir Direction) []expr.Any {
	key := expr.MetaKeyOIFNAME
	if dir == FromHost {
		key = expr.MetaKeyIIFNAME
	}
	return []expr.Any{
		&expr.Meta{Key: key, Register: unix.NFT_REG_1},
		equal([]byte(prefix)),
	}
}

// atRandom matches a share of the packets, at random. share must be greater than 0 and at most 1. The kernel
// draws a number for each packet, and matches the packet if the number is at most last. All 32 bits of the
// number are random, so its byte order does not matter.
func atRandom(share float64) []expr.Any {
	last := uint32(max(1, math.Round(share*(1<<32))) - 1)
	return []expr.Any{
		&expr.Numgen{Register: unix.NFT_REG_1, Modulus: math.MaxUint32, Type: unix.NFT_NG_RANDOM},
		&expr.Cmp{Op: expr.CmpOpLte, Register: unix.NFT_REG_1, Data: binary.BigEndian.AppendUint32(nil, last)},
	}
}

// longerThan matches IP packets of more than size bytes.
func longerThan(size int) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyLEN, Register: unix.NFT_REG_1},
		&expr.Byteorder{SourceRegister: unix.NFT_REG_1, DestRegister: unix.NFT_REG_1, Op: expr.ByteorderHton, Len: 4, Size: 4},
		&expr.Cmp{Op: expr.CmpOpGt, Register: unix.NFT_REG_1, Data: binary.BigEndian.AppendUint32(nil, uint32(size))},
	}
}

// tcpField matches TCP segments over IPv4, and loads a field of their header into the first register.
func tcpField(offset, length uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyPROTOCOL, Register: unix.NFT_REG_1},
		equal(binary.BigEndian.AppendUint16(nil, unix.ETH_P_IP)),
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: unix.NFT_REG_1},
		equal([]byte{unix.IPPROTO_TCP}),
		&expr.Payload{DestRegister: unix.NFT_REG_1, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: length},
	}
}

// tcpFlags matches TCP segments over IPv4 that have any of the flags (expr.CmpOpNeq) or none of
// them (expr.CmpOpEq).
func tcpFlags(op expr.CmpOp, flags Flags) []expr.Any {
	return append(tcpField(flagsOffset, 1),
		&expr.Bitwise{SourceRegister: unix.NFT_REG_1, DestRegister: unix.NFT_REG_1, Len: 1, Mask: []byte{byte(flags)}, Xor: []byte{0}},
		&expr.Cmp{Op: op, Register: unix.NFT_REG_1, Data: []byte{0}},
	)
}

// tcpPort matches TCP segments over IPv4 whose header has the port at offset.
func tcpPort(offset uint32, port uint16) []expr.Any {
	return append(tcpField(offset, 2), equal(binary.BigEndian.AppendUint16(nil, port)))
}

// equal matches if the value that was loaded into the first register begins with data.
func equal(data []byte) expr.Any {
	return &expr.Cmp{Op: expr.CmpOpEq, Register: unix.NFT_REG_1, Data: data}
}

// sum returns the sum of the rules' packet counters.
func sum(rules []*nftables.Rule) (packets uint64) {
	for _, r := range rules {
		for _, e := range r.Exprs {
			if c, ok := e.(*expr.Counter); ok {
				packets += c.Packets
			}
		}
	}
	return packets
}
