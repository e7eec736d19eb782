package fault

import (
	"errors"
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// cable is the link from the switch to a host, or to the host's router. It also drops, counts and impairs
// the packets of the link. Its methods must not be called concurrently.
type cable struct {
	// Fixed after construction.
	hostNumber int // host number
	sw         *Switch

	ns                netns.NsHandle // the host's or router's namespace, which the cable does not close; not open while disconnected
	arrivalFilter     *filter        // in ns; drops packets to the host for Loss and MTU; nil until needed
	droppedDirections Direction      // see drop
	oldDrops          uint64         // packets that were dropped by rules that are deleted now
	impaired          [2]Impairment  // by Direction.index
	uncertain         [2]bool        // by Direction.index; impair has failed, so part of an impairment may be in effect
	relay             *relay         // nil if neither direction is delayed
}

// newCable returns a cable that is not connected to a namespace.
func newCable(sw *Switch, n int) *cable { return &cable{hostNumber: n, sw: sw, ns: netns.None()} }

// connect creates the link between the switch and the namespace ns, with its addresses.
func (c *cable) connect(ns netns.NsHandle) error {
	c.ns = ns
	err := withNetlink(c.sw.ns, func(nl *netlink.Handle) error {
		return addLink(nl, hostPort(c.hostNumber), hostLink, c.hostNumber, ns)
	})
	if err != nil {
		return err
	}
	err = withNetlink(ns, func(nl *netlink.Handle) error {
		if err := loopbackUp(nl); err != nil {
			return err
		}
		if err := configure(nl, hostLink, hostAddr(c.hostNumber)); err != nil {
			return err
		}
		return addNeighbour(nl, hostLink, hostAddr(clientsHost), hostMAC(clientsHost))
	})
	if err != nil {
		return err
	}
	if err := waitUp(ns, hostLink, c.sw.ns, hostPort(c.hostNumber)); err != nil {
		return err
	}
	// The zero Handle is for the namespace of this process: the clients' host.
	return addNeighbour(&netlink.Handle{}, clientLink, hostAddr(c.hostNumber), hostMAC(c.hostNumber))
}

// disconnect deletes the link and its impairments. Rules that drop packets in the switch remain.
func (c *cable) disconnect() error {
	if !c.ns.IsOpen() {
		return nil
	}
	err := c.impair(Both, Impairment{})
	c.ns, c.arrivalFilter = netns.None(), nil
	return errors.Join(err, deleteLink(c.sw.ns, hostPort(c.hostNumber)))
}

// drop drops all packets in direction dir, in addition to earlier calls.
func (c *cable) drop(dir Direction) error {
	directions := c.droppedDirections | dir&Both
	if directions == c.droppedDirections {
		return nil
	}
	var rules []*nftables.Rule
	for _, direction := range directions.split() {
		rules = append(rules, c.rule("drop/all", direction))
	}
	if err := c.replace("drop/all", rules...); err != nil {
		return err
	}
	c.droppedDirections = directions
	return nil
}

// dropFlags drops segments in direction dir that have one of the flags. It replaces the rules of
// earlier calls.
func (c *cable) dropFlags(dir Direction, flags Flags) error {
	var rules []*nftables.Rule
	for _, direction := range dir.split() {
		rules = append(rules, c.rule("drop/flags", direction, tcpFlags(expr.CmpOpNeq, flags)...))
	}
	return c.replace("drop/flags", rules...)
}

// dropPort drops segments in direction dir from or to a port. It replaces the rules of earlier calls.
func (c *cable) dropPort(dir Direction, port uint16) error {
	var rules []*nftables.Rule
	for _, direction := range dir.split() {
		rules = append(rules,
			c.rule("drop/port", direction, tcpPort(sourcePortOffset, port)...),
			c.rule("drop/port", direction, tcpPort(destinationPortOffset, port)...))
	}
	return c.replace("drop/port", rules...)
}

// heal ends drop, dropFlags and dropPort.
func (c *cable) heal() error {
	if err := c.replace("drop"); err != nil {
		return err
	}
	c.droppedDirections = 0
	return nil
}

// rule returns a rule for the switch. It drops the packets in one direction that match condition.
func (c *cable) rule(tag string, direction Direction, condition ...expr.Any) *nftables.Rule {
	return c.sw.filter.rule(c.tag(tag), dropVerdict(), onPort(portPrefix(c.hostNumber), direction), condition)
}

// replace replaces the switch's rules at and below tag. It adds the packet count of the old rules to
// oldDrops.
func (c *cable) replace(tag string, rules ...*nftables.Rule) error {
	packets, err := c.sw.filter.replace(c.tag(tag), rules...)
	c.oldDrops += packets
	return err
}

// dropped returns how many packets were dropped by drop, dropFlags, dropPort and impair.
func (c *cable) dropped() (packets uint64, err error) {
	packets, err = c.sw.filter.count(portPrefix(c.hostNumber))
	if err == nil && c.arrivalFilter != nil {
		var lost uint64
		lost, err = c.arrivalFilter.count(lossTag)
		packets += lost
	}
	return c.oldDrops + packets, err
}

// tag returns the tag of this cable's rules in the switch. kind is "drop/all", for example.
func (c *cable) tag(kind string) string { return portPrefix(c.hostNumber) + "/" + kind }

// lossTag is the tag of the rules for Loss and MTU.
const lossTag = "loss"

// impair sets the impairment of each direction in dir. After an error, part of im may be in effect.
func (c *cable) impair(dir Direction, im Impairment) error {
	for _, direction := range dir.split() {
		i := direction.index()
		old, uncertain := c.impaired[i], c.uncertain[i]
		c.impaired[i], c.uncertain[i] = Impairment{}, true // until all steps have succeeded
		if uncertain || im.Loss != old.Loss || im.MTU != old.MTU {
			if err := c.setLoss(direction, im); err != nil {
				return unsupported("loss", err)
			}
		}
		if uncertain || im.needsSingleFrames() != old.needsSingleFrames() {
			if err := c.setSegmentation(direction, im.needsSingleFrames()); err != nil {
				return fmt.Errorf("split segments: %w", err)
			}
		}
		queueChanged := im.Rate > 0 && im.queue() != old.queue() // without a rate there is no queue
		if uncertain || im.Rate != old.Rate || queueChanged {
			if err := c.setRate(direction, im); err != nil {
				return unsupported("a rate", err)
			}
		}
		c.impaired[i], c.uncertain[i] = im, false
	}
	if err := c.updateRelay(); err != nil {
		return unsupported("a delay", err)
	}
	return nil
}

// unsupported adds what to err. If err means that the kernel lacks a feature, the result is an
// *UnsupportedError.
func unsupported(what string, err error) error {
	for _, missing := range []error{unix.ENOENT, unix.EOPNOTSUPP, unix.EAFNOSUPPORT, unix.EPROTONOSUPPORT} {
		if errors.Is(err, missing) {
			return &UnsupportedError{what, err}
		}
	}
	return fmt.Errorf("%s: %w", what, err)
}

// setLoss applies Loss and MTU to one direction. The packets are dropped at the receiving end of the
// cable: packets from the host in the switch, and packets to the host in its namespace.
func (c *cable) setLoss(direction Direction, im Impairment) error {
	receiver, tag, link := c.sw.filter, c.tag(lossTag), portPrefix(c.hostNumber)
	if direction == ToHost {
		if c.arrivalFilter == nil && im.Loss == 0 && im.MTU == 0 {
			return nil // there are no rules to remove
		}
		f, err := c.openArrivalFilter()
		if err != nil {
			return err
		}
		receiver, tag, link = f, lossTag, hostLink
	}
	var rules []*nftables.Rule
	entering := onPort(link, FromHost)
	if im.MTU > 0 {
		rules = append(rules, receiver.rule(tag, dropVerdict(), entering, longerThan(im.MTU)))
	}
	if im.Loss > 0 {
		rules = append(rules, receiver.rule(tag, dropVerdict(), entering, atRandom(im.Loss)))
	}
	packets, err := receiver.replace(tag, rules...)
	c.oldDrops += packets
	return err
}

// openArrivalFilter returns the filter for packets that arrive at the host. The first call creates it.
func (c *cable) openArrivalFilter() (*filter, error) {
	if c.arrivalFilter == nil {
		f := newArrivalFilter(c.ns)
		if err := f.create(); err != nil {
			return nil, err
		}
		c.arrivalFilter = f
	}
	return c.arrivalFilter, nil
}

// setSegmentation sets how the sending end of the cable handles large TCP segments. If singleFrames is
// true, it splits them into frames. If not, it sends them whole, which is many times faster.
func (c *cable) setSegmentation(direction Direction, singleFrames bool) error {
	segments := wholeSegments
	if singleFrames {
		segments = 1
	}
	ns, name := c.sender(direction)
	return withNetlink(ns, func(nl *netlink.Handle) error {
		link, err := nl.LinkByName(name)
		if err != nil {
			return err
		}
		return nl.LinkSetGSOMaxSegs(link, segments)
	})
}

// wholeSegments is the kernel's default for the maximum number of frames that are sent as one segment:
// GSO_MAX_SEGS.
const wholeSegments = 65535

// sender returns the end of the cable that sends in one direction.
func (c *cable) sender(direction Direction) (ns netns.NsHandle, link string) {
	if direction == FromHost {
		return c.ns, hostLink
	}
	return c.sw.ns, hostPort(c.hostNumber)
}

// setRate sets or removes the rate limit of one direction. The limit is a token bucket filter at the
// sending end of the cable. So packets to the host are queued in the switch, and packets from the host
// are queued in the host.
func (c *cable) setRate(direction Direction, im Impairment) error {
	ns, name := c.sender(direction)
	return withNetlink(ns, func(nl *netlink.Handle) error {
		link, err := nl.LinkByName(name)
		if err != nil {
			return err
		}
		bucket := tokenBucket(link.Attrs().Index, im)
		if im.Rate > 0 {
			return nl.QdiscReplace(bucket)
		}
		err = nl.QdiscDel(bucket)
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EINVAL) {
			return nil // there is no filter, because Impair had failed
		}
		return err
	})
}

// tokenBucket returns a queue that sends frames at im.Rate. Its burst, the data that may be sent without a pause,
// is as small as the kernel's timer allows.
func tokenBucket(link int, im Impairment) *netlink.Tbf {
	const (
		twoFrames     = 2 * 1514 // the smallest burst, in bytes
		timerHertz    = 1000     // how often per second the kernel's timer can send data
		tokenBucketID = 1
	)
	rate := max(1, uint64(im.Rate)/8) // bytes per second
	burst := uint32(max(twoFrames, rate/timerHertz))
	return &netlink.Tbf{
		LinkIndex: link,
		Handle:    netlink.MakeHandle(tokenBucketID, 0),
		Parent:    netlink.HANDLE_ROOT,
		Rate:      rate,
		Limit:     uint32(im.queue()),
		Buffer:    netlink.Xmittime(rate, burst),
	}
}

// updateRelay must be called after impaired has changed. It starts, changes or closes the relay.
func (c *cable) updateRelay() error {
	needed := c.impaired[0].Delay > 0 || c.impaired[1].Delay > 0
	switch {
	case needed && c.relay == nil:
		r, err := newRelay(c.sw.ns, c.hostNumber, c.impaired)
		c.relay = r
		return err
	case needed:
		c.relay.set(c.impaired)
	case c.relay != nil:
		r := c.relay
		c.relay = nil
		return r.close()
	}
	return nil
}

// deleteLink deletes a link of ns if it exists.
func deleteLink(ns netns.NsHandle, name string) error {
	return withNetlink(ns, func(nl *netlink.Handle) error {
		link, err := nl.LinkByName(name)
		if errors.As(err, &netlink.LinkNotFoundError{}) {
			return nil
		}
		if err != nil {
			return err
		}
		return nl.LinkDel(link)
	})
}
