package ledger

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// registerAttempts limits the attempts of a command that is rejected because its origin is not registered.
const registerAttempts = 3

// maxProposeTime limits every Propose, including one without a deadline.
const maxProposeTime = 60 * time.Second

// proposer commits a command and waits until the local state has applied it.
//
//	           ┌──────────── certainly not applied: retry for Hold ─────────────┐
//	Propose ─► leader known? ─ self ─► committer ─┬─► result ─► wait for the index ─► return
//	           └─ other ─► forwarder ─────────────┤
//	           ┌──────────── unknown: retry with the same sequence until the deadline ─┘
type proposer struct {
	*Config
	origin *origin
	// local and forward are the queues of the committer and the forwarder.
	local, forward *queue
	// registering admits one goroutine at a time to register the origin. The others wait for half of Hold.
	registering chan struct{}
}

// propose implements Ledger.Propose.
func (p *proposer) propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, maxProposeTime)
	defer cancel()
	result, err := p.commitWithOrigin(ctx, c)
	if err == nil {
		err = meta.FromRefusal(result.GetRefusal())
	}
	p.Metrics.Proposed(meta.KindOf(err), time.Since(began))
	return result, err
}

// commitWithOrigin registers the origin if necessary and commits the command. It retries with a new sequence only if the
// origin was not registered, in which case the first attempt had no effect.
func (p *proposer) commitWithOrigin(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	for attempt := 1; ; attempt++ {
		if err := p.register(ctx); err != nil {
			return nil, err
		}
		result, resent, err := p.commitWithSequence(ctx, c)
		if err != nil || !isOriginUnregistered(result) {
			return result, err
		}
		if resent {
			// An earlier copy may have taken effect before the origin was forgotten.
			return nil, refusal.UnknownOutcome("the cluster no longer has a record of this node's earlier commands")
		}
		if attempt == registerAttempts {
			return result, nil
		}
		p.origin.renew(c.GetEnvelope().GetOrigin().GetBootId())
	}
}

// commitWithSequence commits the command under the next sequence. resent is true if more than one copy was sent.
func (p *proposer) commitWithSequence(ctx context.Context, c *metav1.Command) (result *metav1.Result, resent bool, err error) {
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
	return p.commitAndWait(ctx, c)
}

// commitAndWait commits the command unchanged and waits until the local state has applied it.
func (p *proposer) commitAndWait(ctx context.Context, c *metav1.Command) (*metav1.Result, bool, error) {
	command, err := proto.Marshal(c)
	if err == nil && c.GetKind() == nil {
		err = errors.New("the command has no type") // it would stop every node (META-2)
	}
	if err != nil {
		return nil, false, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_CLUSTER, "the command cannot be encoded: %v", err)
	}
	if len(command) > meta.MaxCommand {
		return nil, false, checkCommand(command, p.Permit)
	}
	if leader, _ := p.Leaders.Now(); leader == p.NodeID { // a remote leader checks forwarded commands itself
		if err := p.Permit(c); err != nil {
			return nil, false, err
		}
	}
	result, resent, err := p.sendWithRetries(ctx, command)
	if err != nil {
		return nil, resent, err
	}
	span := p.startSpan(ctx, spanApply, trace.SpanKindInternal)
	err = p.Wait(ctx, result.GetIndex())
	endSpan(span, outcome{result, err})
	if err != nil {
		return nil, resent, refusal.UnknownOutcome("the command has index %d, but this node did not reach it in time: %v",
			result.GetIndex(), err)
	}
	return result, resent, nil
}

// sendWithRetries sends the same bytes until there is a result or the time is up. An unknown outcome is sticky, because a
// later rejection applies only to a later copy.
func (p *proposer) sendWithRetries(ctx context.Context, command []byte) (*metav1.Result, bool, error) {
	var unknownErr error
	began := time.Now()
	for attempt := 0; ; attempt++ {
		_, tenure := p.Leaders.Now()
		o := p.send(ctx, command)
		if o.err == nil {
			return o.result, unknownErr != nil, nil
		}
		switch meta.KindOf(o.err) {
		case metav1.Kind_KIND_OUTCOME_UNKNOWN:
			unknownErr = o.err
		case metav1.Kind_KIND_UNAVAILABLE:
			if unknownErr == nil && (time.Since(began) >= p.Hold || errors.Is(o.err, errFull)) {
				return nil, false, o.err
			}
			if errors.Is(o.err, errStopped) { // this node cannot send another copy
				return nil, true, unknownErr
			}
		default:
			if unknownErr == nil {
				return nil, false, o.err
			}
		}
		if !Pause(ctx, tenure, attempt) {
			if unknownErr != nil {
				return nil, true, unknownErr
			}
			return nil, false, o.err
		}
	}
}

// errFull marks a rejection by this node's own queue. It is not retried, because that would add to the load.
var errFull = errors.New("queue full")

// send makes one attempt.
func (p *proposer) send(ctx context.Context, command []byte) (o outcome) {
	leader, _ := p.Leaders.Now()
	to, spanName, spanKind := p.forward, spanForward, trace.SpanKindClient
	switch leader {
	case "":
		return outcome{err: refusal.Unavailable("no leader: a majority of the voters cannot be reached, or an election is in progress")}
	case p.NodeID:
		to, spanName, spanKind = p.local, spanCommit, trace.SpanKindInternal
	}
	c := newCall(command)
	c.span = p.startSpan(ctx, spanName, spanKind)
	defer func() { endSpan(c.span, o) }()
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

// register registers the origin, once per boot and whenever the cluster has forgotten it. It takes at most Hold,
// including the wait for a concurrent registration.
func (p *proposer) register(ctx context.Context) error {
	if p.origin.isRegistered() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.Hold)
	defer cancel()
	select {
	case p.registering <- struct{}{}:
		defer func() { <-p.registering }()
	case <-time.After(p.Hold / 2):
		// Register concurrently. Under steady load, each command would otherwise get its turn too late for a distant leader's response.
	case <-ctx.Done():
		return refusal.Unavailable("register this node's origin: waiting for another command that is registering it: %v",
			context.Cause(ctx))
	}
	for attempt := 1; !p.origin.isRegistered(); attempt++ {
		// Registration is idempotent, so it needs no sequence.
		c := p.origin.registerCommand()
		boot := c.GetRegisterOrigin().GetBootId()
		result, _, err := p.commitAndWait(ctx, c)
		if err == nil && isOriginUnregistered(result) && attempt < registerAttempts {
			// A delayed registration of an earlier boot has closed this origin.
			p.origin.renew(boot)
			continue
		}
		if err == nil {
			err = meta.FromRefusal(result.GetRefusal())
		}
		if meta.KindOf(err) == metav1.Kind_KIND_OUTCOME_UNKNOWN {
			// The caller's own command was not sent, so its outcome is known.
			return refusal.Unavailable("register this node's origin: %v", err)
		}
		if err != nil {
			return fmt.Errorf("register this node's origin: %w", err)
		}
		p.origin.markRegistered(boot)
	}
	return nil
}

// isOriginUnregistered reports whether the command had no effect because its origin is not registered. The other origin
// conflict, a stale sequence, cannot occur for the first copy of an outstanding command.
func isOriginUnregistered(r *metav1.Result) bool {
	return r.GetRefusal().GetKind() == metav1.Kind_KIND_CONFLICT && r.GetRefusal().GetNoun() == metav1.Noun_NOUN_ORIGIN
}
