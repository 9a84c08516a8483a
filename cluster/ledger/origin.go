package ledger

import (
	"context"
	"sync"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxOutstanding limits the commands that one node has in progress.
const maxOutstanding = 8192

// origin assigns sequence numbers to this process's commands, so that a retried command takes effect once (META-5). It is
// safe for concurrent use.
//
// A sequence is outstanding from begin to end. Call end only when no further copy of the command will be sent: it has a
// result, was certainly not accepted, or was abandoned with an unknown outcome. In the last case a copy may remain in a
// queue or log. It has no effect once the lowest outstanding sequence has passed it, which is consistent with an unknown
// outcome. Ending a sequence while a retry is still possible would get the retry rejected as stale, although the first
// copy took effect. A canceled request therefore ends its sequence only when Propose has stopped retrying.
type origin struct {
	node  string
	slots chan struct{}

	// mu guards the fields below.
	mu sync.Mutex
	// boot is the process's boot ID, or its replacement after renew.
	boot        string
	next        uint64
	lowest      uint64
	outstanding map[uint64]bool
	registered  bool
}

func newOrigin(node, boot string) *origin {
	return &origin{node: node, slots: make(chan struct{}, maxOutstanding), boot: boot, next: 1, lowest: 1, outstanding: map[uint64]bool{}}
}

// begin returns the next sequence. It blocks while too many are outstanding.
func (o *origin) begin(ctx context.Context) (*metav1.Origin, error) {
	select {
	case o.slots <- struct{}{}:
	case <-ctx.Done():
		if len(o.slots) < maxOutstanding {
			return nil, refusal.Unavailable("assign a sequence number to the command: %v", context.Cause(ctx))
		}
		return nil, refusal.Unavailable("this node already has %d commands in progress", maxOutstanding)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	seq := o.next
	o.next++
	o.outstanding[seq] = true
	return &metav1.Origin{NodeId: o.node, BootId: o.boot, Sequence: seq, LowestOutstanding: o.lowest}, nil
}

// end releases a sequence permanently.
func (o *origin) end(seq uint64) {
	o.mu.Lock()
	delete(o.outstanding, seq)
	for o.lowest < o.next && !o.outstanding[o.lowest] {
		o.lowest++
	}
	o.mu.Unlock()
	<-o.slots
}

// isRegistered reports whether the origin is registered in the cluster.
func (o *origin) isRegistered() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.registered
}

// markRegistered records that boot is registered, unless it has been replaced meanwhile.
func (o *origin) markRegistered(boot string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.registered = o.registered || o.boot == boot
}

// renew replaces a boot ID that the cluster has forgotten or closed. Sequence numbers continue. If the same boot ID were
// registered again, a copy of an already applied command would not be deduplicated and would take effect twice.
func (o *origin) renew(boot string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.boot == boot {
		o.boot, o.registered = job.NewID(), false
	}
}

// registerCommand returns the command that registers this origin and closes the origins of the node's earlier boots.
func (o *origin) registerCommand() *metav1.Command {
	o.mu.Lock()
	defer o.mu.Unlock()
	return &metav1.Command{
		Envelope: job.Envelope("system:node", o.node),
		Kind:     &metav1.Command_RegisterOrigin{RegisterOrigin: &metav1.RegisterOrigin{NodeId: o.node, BootId: o.boot}},
	}
}
