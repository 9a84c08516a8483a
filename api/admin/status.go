package admin

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// statusService implements StatusService. ledger is nil on a node that is not ready to serve.
type statusService struct {
	members  Members
	ledger   meta.Ledger
	notifier Notifier
	remotes  Remotes
	fetcher  Fetcher
	mirrors  Mirrors
	readOnly error
}

func (s *statusService) GetStatus(ctx context.Context, _ *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	out, err := s.members.Status(ctx)
	if err != nil || s.ledger == nil {
		return out, err
	}
	// If the state cannot be read, the status has no expiring secrets or advice, and the node's health checks give the
	// reason.
	_ = s.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		soon, err := Expiring(v.Access())
		out.Expiring, out.ExpiringCount = soon[:min(len(soon), maxNamesInMessage)], int32(len(soon))
		if err == nil {
			out.Advice, err = lifecycleAdvice(v)
		}
		if err == nil && s.notifier != nil {
			var more []string
			more, err = s.notifier.Advice(v)
			out.Advice = append(out.Advice, more...)
		}
		if err == nil && s.mirrors != nil {
			var more []string
			more, err = s.mirrors.Advice(v)
			out.Advice = append(out.Advice, more...)
		}
		if err == nil {
			out.ScanAdvice, err = scanAdvice(v)
			out.Advice = append(out.Advice, out.GetScanAdvice()...)
		}
		if err == nil && s.remotes != nil {
			out.Advice = append(out.Advice, s.remotes.Advice(v)...)
		}
		if err == nil && s.fetcher != nil {
			var more []string
			more, err = s.fetcher.Advice(v)
			out.Advice = append(out.Advice, more...)
		}
		return err
	})
	if s.readOnly != nil {
		out.Advice = append(out.Advice, s.readOnly.Error())
	}
	return out, nil
}
