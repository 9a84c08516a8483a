package admin

import (
	"cmp"
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Audit is the audit log. It must respond without a quorum, and Record must not block. It should also implement
// ProjectHistory.
type Audit interface {
	Record(*auditv1.Record)
	Search(ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error) error
	Verify(ctx context.Context, send func(*adminv1.VerifyAuditResponse) error) error
}

// ProjectHistory is the optional part of Audit that keeps users from claiming the names of deleted repositories. Without it,
// the log is searched for each name.
type ProjectHistory interface {
	// HadRepositories reports whether a repository of the project was created, changed or deleted since a time. Logins call it, so
	// its cost must not grow with the log.
	HadRepositories(ctx context.Context, project string, since time.Time) (bool, error)
}

// auditService implements AuditService.
type auditService struct {
	ledger meta.Ledger
	log    Audit
}

func newAuditService(c Config) adminv1connect.AuditServiceHandler {
	if c.Audit == nil {
		return adminv1connect.UnimplementedAuditServiceHandler{}
	}
	return auditService{c.Ledger, c.Audit}
}

// SearchAudit implements AuditService. An auditor of a pattern gets only its records. Permissions are checked for each message.
func (a auditService) SearchAudit(
	ctx context.Context, q *adminv1.SearchAuditRequest, to *connect.ServerStream[adminv1.SearchAuditResponse],
) error {
	return AuditPager{Search: a.searchAsCaller, Timeout: auditPageTimeout}.Page(ctx, q, to.Send)
}

func (a auditService) searchAsCaller(
	ctx context.Context, q *adminv1.SearchAuditRequest, send func(*adminv1.SearchAuditResponse) error,
) error {
	if id, _ := identityOf(ctx); id.Subject == "" {
		return a.log.Search(ctx, q, send)
	}
	var seesAll bool
	var projectStart int64
	restrict := func(out *adminv1.SearchAuditResponse) error {
		return viewAsCaller(ctx, a.ledger, q.GetRepository(), func(v callerView) (err error) {
			seesAll = v.rights.Allows(policy.Review, policy.Everything)
			if seesAll {
				return nil
			}
			if q.GetAction() == "login" { // an empty result would suggest that there were no logins
				return v.authorize(policy.Review, policy.Everything)
			}
			if project, _, nested := strings.Cut(q.GetRepository(), "/"); nested {
				projectStart = v.Access().ProjectStart(project)
			}
			for _, field := range []*[]string{&out.Missing, &out.Losses} {
				if len(*field) > 0 {
					*field = []string{"some records of a node are missing; a registry-wide auditor can see which node"}
				}
			}
			scope := auditScope{callerView: v, reviewed: v.reviewScope()}
			out.Records, err = scope.limit(out.Records, q.GetSubject())
			return err
		})
	}
	if err := restrict(&adminv1.SearchAuditResponse{}); err != nil {
		return err
	}
	batcher := &auditBatcher{send: send, sent: time.Now()}
	err := a.log.Search(ctx, notBefore(q, projectStart), func(out *adminv1.SearchAuditResponse) error {
		if err := restrict(out); err != nil {
			return cmp.Or(batcher.finish(), err) // the held records were authorized
		}
		if seesAll {
			return batcher.flush(out)
		}
		return batcher.add(out)
	})
	if err != nil {
		return err
	}
	return batcher.finish()
}

// notBefore returns a search that skips the time before a project's start, whose records the project's auditors cannot see.
// A range that ends earlier keeps its last nanosecond, because an empty range is invalid.
func notBefore(q *adminv1.SearchAuditRequest, projectStart int64) *adminv1.SearchAuditRequest {
	start := time.Unix(0, projectStart)
	if until := q.GetUntil().AsTime(); q.GetUntil() != nil && !until.After(start) {
		start = until.Add(-time.Nanosecond)
	}
	if projectStart == 0 || !q.GetSince().AsTime().Before(start) {
		return q
	}
	q = proto.CloneOf(q)
	q.Since = timestamppb.New(start)
	return q
}

// VerifyAudit implements AuditService.
func (a auditService) VerifyAudit(
	ctx context.Context, _ *adminv1.VerifyAuditRequest, to *connect.ServerStream[adminv1.VerifyAuditResponse],
) error {
	return a.log.Verify(ctx, to.Send)
}

// GetAuditRetention implements AuditService.
func (a auditService) GetAuditRetention(
	ctx context.Context, _ *adminv1.GetAuditRetentionRequest,
) (*adminv1.GetAuditRetentionResponse, error) {
	out := &adminv1.GetAuditRetentionResponse{}
	return out, viewAsCaller(ctx, a.ledger, "", func(v callerView) error {
		row, inForce, err := v.Followers().AuditRetention()
		out.Keep, out.InForce = durationpb.New(time.Duration(row.GetKeep())), durationpb.New(time.Duration(inForce))
		if set := row.GetSet(); set != nil {
			out.SetBy, out.Set = set.GetActor(), timestamppb.New(time.Unix(0, set.GetWallTime()))
		}
		return err
	})
}

// SetAuditRetention implements AuditService.
func (a auditService) SetAuditRetention(
	ctx context.Context, req *adminv1.SetAuditRetentionRequest,
) (*adminv1.SetAuditRetentionResponse, error) {
	keep := &metav1.KeepAudit{Keep: int64(req.GetKeep().AsDuration())}
	_, err := a.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_KeepAudit{KeepAudit: keep}})
	return &adminv1.SetAuditRetentionResponse{}, err
}
