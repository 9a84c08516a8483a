package admin

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// releaseChecker is implemented by a Collector that can detect other copies of the cluster.
type releaseChecker interface {
	// CheckRelease returns an error if leftovers must not be released for deletion now.
	CheckRelease(context.Context) error
}

func (s *gcService) RunCycle(
	ctx context.Context, req *adminv1.RunCycleRequest, stream *connect.ServerStream[adminv1.RunCycleResponse],
) error {
	if checker, ok := s.collector.(releaseChecker); ok && req.GetDeleteLeftovers() {
		if err := checker.CheckRelease(ctx); err != nil {
			return err
		}
	}
	requestIndex, err := s.proposeCycle(ctx, &metav1.RequestCycle{DeleteLeftovers: req.GetDeleteLeftovers()})
	if err != nil {
		return err
	}
	last := &adminv1.RunCycleResponse{Request: requestIndex}
	if err := stream.Send(last); err != nil || !req.GetWait() {
		return err
	}
	tick := time.NewTicker(s.poll)
	defer tick.Stop()
	lastProgress := time.Now()
	for {
		current, busy, err := s.cycleForRequest(ctx, requestIndex)
		switch {
		case meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE && ctx.Err() == nil:
			current = last // there is no leader now; the next one continues the cycle
			busy = last.GetCycle() != nil
		case err != nil:
			return err
		}
		if !proto.Equal(current, last) {
			if err := stream.Send(current); err != nil {
				return err
			}
			last, busy = current, true // progress of the initial manifest scan also counts
		}
		if current.GetCycle().GetEnded() != nil {
			return nil
		}
		if busy {
			lastProgress = time.Now()
		} else if time.Since(lastProgress) > s.startTimeout {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CYCLE,
				"no node started the cycle within %v: either there is no leader, "+
					"or gc.enabled is false on the leader (see `pontoon status`); the request remains queued", s.startTimeout)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// proposeCycle requests a cycle and returns the log index of the request.
func (s *gcService) proposeCycle(ctx context.Context, request *metav1.RequestCycle) (uint64, error) {
	command := requestCycle(request)
	command.Envelope = envelope(ctx)
	res, err := s.ledger.Propose(ctx, command)
	return res.GetIndex(), err
}

func requestCycle(request *metav1.RequestCycle) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_RequestCycle{RequestCycle: request}}
}

// cycleForRequest returns the earliest cycle that serves the request at the given log index: the first whose last request
// is not older. busy reports whether any cycle is running.
func (s *gcService) cycleForRequest(ctx context.Context, requestIndex uint64) (out *adminv1.RunCycleResponse, busy bool, err error) {
	out = &adminv1.RunCycleResponse{Request: requestIndex}
	err = s.ledger.View(ctx, meta.Read{MinIndex: requestIndex}, func(v *meta.View) error {
		row, err := v.Collection()
		if err != nil {
			return err
		}
		history, err := v.Cycles(maxCycles)
		if err != nil {
			return err
		}
		if out.Linking, err = linkProgress(v); err != nil {
			return err
		}
		busy = row.GetRunning() != nil
		if run := row.GetRunning(); run.GetRequest().GetLast().GetIndex() >= requestIndex {
			out.Cycle = cycleOf(run)
		}
		for _, ended := range history { // newest first
			if ended.GetRequest().GetLast().GetIndex() >= requestIndex {
				out.Cycle = cycleOf(ended)
			}
		}
		return nil
	})
	return out, busy, err
}

func (s *gcService) PlanCycle(
	ctx context.Context, req *adminv1.PlanCycleRequest, stream *connect.ServerStream[adminv1.PlanCycleResponse],
) error {
	if err := checkEpochs(req.GetForgetEpochs()); err != nil {
		return err
	}
	return s.collector.Plan(ctx, req.GetForgetEpochs(), stream.Send)
}

func (s *gcService) VerifyStore(
	ctx context.Context, req *adminv1.VerifyStoreRequest, stream *connect.ServerStream[adminv1.VerifyStoreResponse],
) error {
	return s.collector.Verify(ctx, req.GetMarkLost(), envelope(ctx), stream.Send)
}

func (s *gcService) AdoptStore(
	ctx context.Context, req *adminv1.AdoptStoreRequest, stream *connect.ServerStream[adminv1.AdoptStoreResponse],
) error {
	if len(req.GetFrom()) > maxNameLength {
		return invalidField(metav1.Noun_NOUN_CLUSTER, "from",
			"got %d bytes, at most %d: expected the id of the cluster in the ownership marker",
			len(req.GetFrom()), maxNameLength)
	}
	if err := checkEpochs(req.GetForgetEpochs()); err != nil {
		return err
	}
	if err := s.checkCanForget(ctx, req.GetForgetEpochs()); err != nil {
		return err
	}
	adoption, err := s.collector.Adopt(ctx, req, envelope(ctx), func(search *adminv1.VerifyStoreResponse) error {
		return stream.Send(&adminv1.AdoptStoreResponse{Kind: &adminv1.AdoptStoreResponse_Search{Search: search}})
	})
	if err != nil {
		return err
	}
	if len(req.GetForgetEpochs()) > 0 && !req.GetDryRun() {
		if adoption.Request, err = s.proposeCycle(ctx, &metav1.RequestCycle{ForgetEpochs: req.GetForgetEpochs()}); err != nil {
			return err
		}
	}
	return stream.Send(&adminv1.AdoptStoreResponse{Kind: &adminv1.AdoptStoreResponse_Adoption{Adoption: adoption}})
}

const (
	maxEpochs      = 100
	maxEpochLength = 32
)

// checkEpochs validates the number and syntax of the epochs to forget. Apply decides whether each can be forgotten.
func checkEpochs(epochs []string) error {
	if len(epochs) > maxEpochs {
		return invalidField(metav1.Noun_NOUN_CYCLE, "forget_epochs", "got %d, at most %d", len(epochs), maxEpochs)
	}
	for _, e := range epochs {
		ok := len(e) >= 1 && len(e) <= maxEpochLength
		for i := range len(e) {
			isLetter := e[i] >= 'a' && e[i] <= 'z'
			isDigit := e[i] >= '0' && e[i] <= '9'
			ok = ok && (isLetter || isDigit)
		}
		if !ok {
			return invalidField(metav1.Noun_NOUN_CYCLE, "forget_epochs",
				"got %.64q, expected 1 to %d lowercase letters and digits", e, maxEpochLength)
		}
	}
	return nil
}

// checkCanForget rejects this cluster's own epoch, and any epoch if the cluster's command version cannot forget epochs.
// It runs before the ownership marker is changed.
func (s *gcService) checkCanForget(ctx context.Context, epochs []string) error {
	if len(epochs) == 0 {
		return nil
	}
	return s.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		needed := meta.NeededVersion(requestCycle(&metav1.RequestCycle{ForgetEpochs: epochs}))
		if now := system.GetVersion(); now < needed {
			return meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_CYCLE,
				"forget_epochs: needs command version %d, the cluster has %d: upgrade all nodes, then run `pontoon cluster finalize`",
				needed, now)
		}
		if slices.Contains(epochs, system.GetEpoch()) {
			return invalidField(metav1.Noun_NOUN_CYCLE, "forget_epochs", "%s is this cluster's own epoch", system.GetEpoch())
		}
		return nil
	})
}
