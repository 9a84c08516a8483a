package ledger

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// registerAttempts bounds how often a command is given a new id because its origin was unknown.
const registerAttempts = 3

// longestPropose ends a Propose whose caller set no deadline.
const longestPropose = 60 * time.Second

// proposer takes a command to the log and waits until this node's state has it.
//
//	           ┌──────────── certainly not applied: again, up to hold ───────────┐
//	Propose ─► leader known? ─ self ─► committer ─┬─► result ─► wait for the index ─► answer
//	           └─ other ─► forwarder ─────────────┤
//	           ┌──────────── unknown: the same id again, up to the deadline ─────┘
type proposer struct {
	*Config
	origin *origin
	// local and forward are where commands wait for the log and for another leader.
	local, forward *queue
	// registering has room for the one goroutine that registers the origin while the others wait.
	registering chan struct{}
}

// propose is Ledger.Propose.
func (p *proposer) propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, longestPropose)
	defer cancel()
	result, err := p.withOrigin(ctx, c)
	if err == nil {
		err = meta.FromRefusal(result.GetRefusal())
	}
	p.Metrics.Proposed(meta.KindOf(err), time.Since(began))
	return result, err
}

// withOrigin gives the command its id and commits it; again with a new one only when
// the origin was unknown, so that nothing was done under the first.
func (p *proposer) withOrigin(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	for attempt := 1; ; attempt++ {
		if err := p.register(ctx); err != nil {
			return nil, err
		}
		result, doubtful, err := p.numbered(ctx, c)
		if err != nil || !originUnknown(result) {
			return result, err
		}
		if doubtful {
			// An earlier copy may have taken effect under the origin that is now forgotten.
			return nil, refusal.UnknownOutcome("the cluster no longer has a record of this node's earlier commands")
		}
		if attempt == registerAttempts {
			return result, nil
		}
		p.origin.renew(c.GetEnvelope().GetOrigin().GetBootId())
	}
}

// numbered commits the command under the next sequence. doubtful: more than one copy was sent.
func (p *proposer) numbered(ctx context.Context, c *metav1.Command) (result *metav1.Result, doubtful bool, err error) {
	id, err := p.origin.begin(ctx)
	if err != nil {
		return nil, false, err
	}
	defer p.origin.end(id.GetSequence())
	if c.GetEnvelope() == nil {
		c.Envelope = &metav1.Envelope{}
	}
	if c.Envelope.NodeId == "" {
		c.Envelope.NodeId = p.NodeID
	}
	c.Envelope.Origin = id
	return p.encoded(ctx, c)
}

// encoded commits the command as it is and waits until the own state contains it.
func (p *proposer) encoded(ctx context.Context, c *metav1.Command) (*metav1.Result, bool, error) {
	command, err := proto.Marshal(c)
	if err == nil && c.GetKind() == nil {
		err = errors.New("the command has no type") // every node would stop at it (META-2)
	}
	if err != nil {
		return nil, false, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_CLUSTER, "the command cannot be encoded: %v", err)
	}
	if len(command) > meta.MaxCommand {
		return nil, false, checkCommand(command, p.Permit)
	}
	if leader, _ := p.Leaders.Now(); leader == p.NodeID { // another leader judges at its own door
		if err := p.Permit(c); err != nil {
			return nil, false, err
		}
	}
	result, doubtful, err := p.untilDecided(ctx, command)
	if err != nil {
		return nil, doubtful, err
	}
	if err := p.Wait(ctx, result.GetIndex()); err != nil {
		return nil, doubtful, refusal.UnknownOutcome("the command has index %d, but this node did not reach it in time: %v", result.GetIndex(), err)
	}
	return result, doubtful, nil
}

// untilDecided sends the same bytes until there is a result or no time left. Once an
// outcome was unknown it stays so: a later "not taken" speaks of a later copy.
func (p *proposer) untilDecided(ctx context.Context, command []byte) (*metav1.Result, bool, error) {
	var doubt error
	began := time.Now()
	for attempt := 0; ; attempt++ {
		_, tenure := p.Leaders.Now()
		o := p.send(ctx, command)
		if o.err == nil {
			return o.result, doubt != nil, nil
		}
		switch meta.KindOf(o.err) {
		case metav1.Kind_KIND_OUTCOME_UNKNOWN:
			doubt = o.err
		case metav1.Kind_KIND_UNAVAILABLE:
			if doubt == nil && (time.Since(began) >= p.Hold || errors.Is(o.err, errFull)) {
				return nil, false, o.err
			}
			if errors.Is(o.err, errStopped) { // no copy will be sent from here again
				return nil, true, doubt
			}
		default:
			if doubt == nil {
				return nil, false, o.err
			}
		}
		if !Pause(ctx, tenure, attempt) {
			if doubt != nil {
				return nil, true, doubt
			}
			return nil, false, o.err
		}
	}
}

// errFull marks a refusal of this node's own queue: waiting would only add to it.
var errFull = errors.New("queue full")

// send makes one attempt.
func (p *proposer) send(ctx context.Context, command []byte) outcome {
	leader, _ := p.Leaders.Now()
	to := p.forward
	switch leader {
	case "":
		return outcome{err: refusal.Unavailable("no leader: a majority of the voters cannot be reached, or an election is in progress")}
	case p.NodeID:
		to = p.local
	}
	c := newCall(command)
	if err := to.put(c); err != nil {
		return outcome{err: fmt.Errorf("%w (%w)", err, errFull)}
	}
	select {
	case o := <-c.done:
		return o
	case <-ctx.Done():
		return outcome{err: refusal.UnknownOutcome("timed out waiting for a response: %v", context.Cause(ctx))}
	}
}

// register makes the origin known, once per boot and whenever the cluster has
// forgotten it. It takes no longer than hold, waiting for others included.
func (p *proposer) register(ctx context.Context) error {
	if p.origin.known() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.Hold)
	defer cancel()
	select {
	case p.registering <- struct{}{}:
		defer func() { <-p.registering }()
	case <-ctx.Done():
		return refusal.Unavailable("register this node's origin: waiting for another command that is registering it: %v", context.Cause(ctx))
	}
	for attempt := 1; !p.origin.known(); attempt++ {
		// The command is its own retry: registering twice is registering once.
		c := p.origin.register()
		boot := c.GetRegisterOrigin().GetBootId()
		result, _, err := p.encoded(ctx, c)
		if err == nil && originUnknown(result) && attempt < registerAttempts {
			// Closed: a copy of an older boot's registration came after ours.
			p.origin.renew(boot)
			continue
		}
		if err == nil {
			err = meta.FromRefusal(result.GetRefusal())
		}
		if meta.KindOf(err) == metav1.Kind_KIND_OUTCOME_UNKNOWN {
			// Whether the origin is registered matters to nobody: the caller's own command was not sent.
			return refusal.Unavailable("register this node's origin: %v", err)
		}
		if err != nil {
			return fmt.Errorf("register this node's origin: %w", err)
		}
		p.origin.setKnown(boot)
	}
	return nil
}

// originUnknown says that the command had no effect because its origin is not
// registered. The other conflict about an origin, a stale sequence, cannot meet
// the first copy of an outstanding one.
func originUnknown(r *metav1.Result) bool {
	return r.GetRefusal().GetKind() == metav1.Kind_KIND_CONFLICT && r.GetRefusal().GetNoun() == metav1.Noun_NOUN_ORIGIN
}
