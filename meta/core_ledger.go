package meta

import (
	"context"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Ledger is the interface through which all metadata is read and changed. cluster.Node and Solo implement it.
// Implementations are safe for concurrent use.
type Ledger interface {
	// View calls fn with the state at one index. That state includes every write that any node acknowledged before the
	// call (CLUSTER-2), unless read allows an older state. The View and the readers derived from it are valid until fn
	// returns; rows may be kept. View returns fn's error unchanged, or KIND_UNAVAILABLE if it cannot obtain such a state
	// before ctx ends.
	View(ctx context.Context, read Read, fn func(*View) error) error

	// Propose commits a command and returns its result once this node has applied it (CLUSTER-2). The ledger fills in the
	// envelope's origin, and its node ID if that is empty; the caller fills in the rest. The error is the command's
	// rejection as an *Error, KIND_UNAVAILABLE if nothing changed, or KIND_OUTCOME_UNKNOWN. The caller must not modify or
	// reuse the command.
	Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error)
}

// Read selects the consistency of a View. The zero value is a linearizable read.
type Read struct {
	// Content marks a read of content by digest for a caller who may not push. Without a quorum, it may be served from
	// this node's own state for up to cluster.reads.offline, and View.Stale is then true. Never set it for a tag, a list,
	// or a HEAD request of a caller who may push.
	Content bool
	// MinIndex is the lowest log index that the view must include (Pontoon-Min-Revision). If it is beyond the leader's
	// log, the read fails immediately with KIND_PRECONDITION.
	MinIndex uint64
	// Recent allows a state that lacks the writes of the last 3 seconds. It is for cluster.reads.recent, and for frequent
	// polls that usually find no work. A poller that acts on what it sees must read again without it.
	Recent bool
	// Local uses this node's state, however old, without contacting other nodes. Use it only to allow something that a
	// later View or Apply checks again.
	Local bool
	// ForWrite marks a read whose caller rejects a stale View. It waits for a slow leader or an election as long as a write.
	ForWrite bool
}
