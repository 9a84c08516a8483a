package admin

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Collector provides the parts of garbage collection that need the blob store or the collector's own logic. Its errors
// are *meta.Error values that say what to do.
type Collector interface {
	// Settings fills in the node's configuration, the ownership marker and the bucket's settings. It queries the blob
	// store.
	Settings(ctx context.Context, into *adminv1.GetCollectionResponse)
	// Plan calls yield for each item that a cycle would delete now, and finally with the totals. It changes nothing.
	Plan(ctx context.Context, forgetEpochs []string, yield func(*adminv1.PlanCycleResponse) error) error
	// Verify calls yield for each difference between the metadata and the store, periodically with progress, and finally
	// with the totals.
	Verify(ctx context.Context, markLost bool, by *metav1.Envelope, yield func(*adminv1.VerifyStoreResponse) error) error
	// Adopt takes ownership of the store from the cluster that the request names, or creates the ownership marker if
	// there is none. If a search for lost layers is needed, yield receives its progress.
	Adopt(
		ctx context.Context, req *adminv1.AdoptStoreRequest, by *metav1.Envelope, yield func(*adminv1.VerifyStoreResponse) error,
	) (*adminv1.Adoption, error)
}

// gcService implements CollectionService, the API of garbage collection.
type gcService struct {
	ledger    meta.Ledger
	collector Collector
	// holds is Config.Holds.
	holds func(context.Context, *adminv1.GetCollectionResponse) error
	// poll is the interval at which a cycle is polled for a waiting client.
	poll time.Duration
	// startTimeout is how long a client waits while no cycle is running.
	startTimeout time.Duration
}

const (
	// defaultCycles and maxCycles are the default and the limit of ListCycles. No more cycles than that are stored.
	defaultCycles     = 20
	maxCycles         = 100
	cyclePollInterval = 500 * time.Millisecond
	// cycleStartTimeout is many times longer than a leader needs to notice a request, and longer than most leader
	// elections.
	cycleStartTimeout = time.Minute
)

func (s *gcService) GetCollection(ctx context.Context, req *adminv1.GetCollectionRequest) (*adminv1.GetCollectionResponse, error) {
	out := &adminv1.GetCollectionResponse{}
	err := s.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		row, err := v.Collection()
		if err != nil {
			return err
		}
		history, err := v.Cycles(1)
		if err != nil {
			return err
		}
		if ask := row.GetRequested(); ask != nil {
			out.Requested = timestampOf(ask.GetFirst().GetWallTime())
		}
		out.Running = cycleOf(row.GetRunning())
		if len(history) > 0 {
			out.Last = cycleOf(history[0])
		}
		if out.Linking, err = linkProgress(v); err != nil {
			return err
		}
		out.Oldest, err = oldestBackup(v, nil)
		return err
	})
	if err != nil {
		return nil, err
	}
	s.collector.Settings(ctx, out)
	if req.GetHolds() && s.holds != nil {
		if err := s.holds(ctx, out); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// linkProgress returns the progress of the one-time scan of all manifests that precedes the first cycle. It returns nil
// before the scan has begun, as in a new cluster, and after it has ended. The scan runs in digest order and digests are
// evenly distributed, so the first byte of the last digest gives the percentage.
func linkProgress(v *meta.View) (*adminv1.LinkWalk, error) {
	row, running, err := v.Linking()
	after := row.GetAfter()
	if err != nil || !running || len(after) < 2 {
		return nil, err
	}
	percent := int32(after[1]) * 100 / 256 // after[0] is the algorithm
	return &adminv1.LinkWalk{Visited: row.GetVisited(), Linked: row.GetLinked(), Percent: percent}, nil
}

func (s *gcService) ListCycles(ctx context.Context, req *adminv1.ListCyclesRequest) (*adminv1.ListCyclesResponse, error) {
	n := int(req.GetCount())
	if n < 0 || n > maxCycles {
		return nil, invalidField(metav1.Noun_NOUN_CYCLE, "count", "got %d, expected 1 to %d, or 0 for %d", n, maxCycles, defaultCycles)
	}
	if n == 0 {
		n = defaultCycles
	}
	out := &adminv1.ListCyclesResponse{}
	return out, s.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		history, err := v.Cycles(n)
		for _, row := range history {
			out.Cycles = append(out.Cycles, cycleOf(row))
		}
		return err
	})
}

// cycleOf converts a stored cycle to its API form. It returns nil for nil.
func cycleOf(row *metav1.Cycle) *adminv1.Cycle {
	if row == nil {
		return nil
	}
	out := &adminv1.Cycle{
		Id: row.GetBegun().GetIndex(), Trigger: row.GetTrigger(), RequestedBy: row.GetRequest().GetFirst().GetActor(),
		Untagged: row.GetUntagged(), ForgetEpochs: row.GetForgetEpochs(), Begun: timestampOf(row.GetBegun().GetWallTime()),
		Phase: row.GetPhase(), Outcome: row.GetOutcome(), Count: row.GetCount(), Kept: row.GetKept(), Trouble: row.GetTrouble(),
	}
	if row.GetEnded() != nil {
		out.Ended = timestampOf(row.GetEnded().GetWallTime())
	}
	return out
}

// timestampOf converts Unix nanoseconds to a timestamp. It returns nil for 0.
func timestampOf(nanoseconds int64) *timestamppb.Timestamp {
	if nanoseconds == 0 {
		return nil
	}
	return timestamppb.New(time.Unix(0, nanoseconds))
}
