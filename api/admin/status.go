package admin

import (
	"cmp"
	"context"
	"slices"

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
		if err != nil {
			return err
		}
		return s.addNotices(v, out)
	})
	if s.readOnly != nil {
		out.Notices = append(out.Notices, newNotice(s.readOnly.Error(), ""))
	}
	out.Advice = noticeTexts(out.GetNotices())
	return out, nil
}

func (s *statusService) addNotices(v *meta.View, out *adminv1.GetStatusResponse) error {
	lifecycle, lifecycleErr := lifecycleNotices(v)
	webhooks, webhooksErr := noticesOf(v, s.notifier)
	mirrors, mirrorsErr := noticesOf(v, s.mirrors)
	scans, scansErr := scanNotices(v)
	remotes, remotesErr := s.remoteNotices(v)
	caches, cachesErr := noticesOf(v, s.fetcher)
	out.Notices = slices.Concat(out.GetNotices(), lifecycle, webhooks, mirrors, scans, remotes, caches)
	out.ScanAdvice = noticeTexts(scans)
	return cmp.Or(lifecycleErr, webhooksErr, mirrorsErr, scansErr, remotesErr, cachesErr)
}

type adviser interface {
	Advice(*meta.View) ([]string, error)
}

// noticeSource is an optional interface of a component with advice, which adds the origins.
type noticeSource interface {
	Notices(*meta.View) ([]*adminv1.Notice, error)
}

func noticesOf(v *meta.View, component adviser) ([]*adminv1.Notice, error) {
	switch c := component.(type) {
	case nil:
		return nil, nil
	case noticeSource:
		return c.Notices(v)
	}
	texts, err := component.Advice(v)
	return plainNotices(texts), err
}

func (s *statusService) remoteNotices(v *meta.View) ([]*adminv1.Notice, error) {
	switch r := s.remotes.(type) {
	case nil:
		return nil, nil
	case noticeSource:
		return r.Notices(v)
	}
	return plainNotices(s.remotes.Advice(v)), nil
}

// newNotice returns a notice for the job problems with the given resource and IDs.
func newNotice(text, resource string, ids ...string) *adminv1.Notice {
	return &adminv1.Notice{Text: text, Origin: &adminv1.ProblemOrigin{Ids: ids, Resource: resource}}
}

// plainNotices returns notices that identify no job problem.
func plainNotices(texts []string) (out []*adminv1.Notice) {
	for _, text := range texts {
		out = append(out, newNotice(text, ""))
	}
	return out
}

func noticeTexts(notices []*adminv1.Notice) (out []string) {
	for _, n := range notices {
		out = append(out, n.GetText())
	}
	return out
}
