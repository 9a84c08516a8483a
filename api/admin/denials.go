package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Denials holds the recent denials of each user and robot. It checks no permissions.
type Denials interface {
	// List returns a subject's denials on all nodes, newest first.
	List(ctx context.Context, subject string) (*adminv1.ListDenialsResponse, error)
}

// denialService implements DenialService.
type denialService struct {
	ledger  meta.Ledger
	denials Denials
}

func (s denialService) ListDenials(ctx context.Context, _ *adminv1.ListDenialsRequest) (out *adminv1.ListDenialsResponse, err error) {
	switch id, _ := identityOf(ctx); {
	case id.Subject == "", id.Subject == policy.Passerby:
		return nil, invalid(metav1.Noun_NOUN_UNSPECIFIED, "denials are listed for the user who is logged in, and this call has no login: "+
			"run `pontoon access denials --registry HOST`, or `pontoon audit --outcome denied` for the denials of all users")
	case isAnonymous(ctx):
		return nil, meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED,
			"authentication required: log in to see your denied requests")
	case s.denials == nil:
		out = &adminv1.ListDenialsResponse{}
	default:
		if out, err = s.denials.List(ctx, id.Subject); err != nil {
			return nil, err
		}
	}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) (err error) {
		out.Denials, err = v.ownDenials(out.GetDenials())
		return err
	})
}

// ownDenials removes the denials that the caller's credential may not see. A token with a limit must not learn which
// other repositories its user works with. A robot must not see the requests of a deleted robot that had its name.
func (v callerView) ownDenials(all []*auditv1.Denial) ([]*auditv1.Denial, error) {
	secret, err := v.Access().Secret(v.id.Subject, v.id.Secret)
	isRobot := strings.HasPrefix(v.id.Subject, policy.KindRobot)
	own := slices.DeleteFunc(all, func(d *auditv1.Denial) bool {
		switch credential := d.GetCredential(); {
		case credential != "" && (credential == v.id.Secret || credential == v.id.Trust):
			return false
		case secret.GetLimit() != nil:
			return true
		case isRobot && d.GetRepository() != "":
			used, _ := v.Access().Secret(v.id.Subject, credential) // nil on an error, which hides the denial
			return used == nil
		}
		return false
	})
	return own, err
}
