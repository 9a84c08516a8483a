package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (s verdicts) ListExceptions(ctx context.Context, _ *adminv1.ListExceptionsRequest) (*adminv1.ListExceptionsResponse, error) {
	out := &adminv1.ListExceptionsResponse{}
	return out, look(ctx, s.ledger, "", func(v sight) error {
		pulled := slices.DeleteFunc(append(v.rights.Patterns(policy.Pull), v.rights.Listed()...), func(p string) bool { return !v.rights.Allows(policy.Pull, p) })
		near := func(pattern string) bool {
			return v.rights.Allows(policy.Pull, pattern) || slices.ContainsFunc(pulled, selection(pattern).has)
		}
		exemptions, unread := v.Exemptions(time.Now().UnixNano())
		for _, e := range exemptions {
			if near(e.GetRepositories()) {
				out.Exemptions = append(out.Exemptions, exemptionOf(e))
			}
		}
		revocations, err := v.Revocations(math.MaxInt32) // admins make them, one by one
		for _, r := range revocations {
			if near(r.GetRepositories()) {
				out.Revocations = append(out.Revocations, revocationOf(r))
			}
		}
		return cmp.Or(unread, err)
	})
}

func (s verdicts) SetExemption(ctx context.Context, req *adminv1.SetExemptionRequest) (*adminv1.SetExemptionResponse, error) {
	e := req.GetExemption()
	row := &metav1.Exemption{Name: e.GetName(), Repositories: e.GetRepositories(), Id: e.GetId(), Package: e.GetPackage(), Reason: e.GetReason()}
	if e.GetUntil() != nil {
		left := time.Until(e.GetUntil().AsTime())
		if left <= 0 || left > 100*365*24*time.Hour {
			return nil, invalid(metav1.Noun_NOUN_VERDICT, "until: expected a time in the near future, or none to end the exemption")
		}
		row.Until = e.GetUntil().AsTime().UnixNano()
	}
	c := &metav1.Command{Kind: &metav1.Command_SetExemption{SetExemption: &metav1.SetExemption{Exemption: row}}}
	err := s.except(ctx, c, row.GetRepositories(), e.GetDigest(), &row.Digest)
	return &adminv1.SetExemptionResponse{Exemption: exemptionOf(row)}, err
}

func (s verdicts) SetRevocation(ctx context.Context, req *adminv1.SetRevocationRequest) (*adminv1.SetRevocationResponse, error) {
	r, image := req.GetRevocation(), ""
	row := &metav1.Revocation{What: metav1.Revoked(metav1.Revoked_value["REVOKED_"+strings.ToUpper(r.GetWhat())]), Repositories: r.GetRepositories(), Reason: r.GetReason()}
	id, err := hex.DecodeString(strings.TrimPrefix(r.GetId(), "sha256:"))
	switch {
	case row.GetWhat() == metav1.Revoked_REVOKED_UNSPECIFIED:
		return nil, invalid(metav1.Noun_NOUN_VERDICT, "what: got %.40q, expected image, signature or key", r.GetWhat())
	case row.GetWhat() == metav1.Revoked_REVOKED_IMAGE:
		image = r.GetId()
	case err != nil || len(id) != sha256.Size:
		return nil, invalid(metav1.Noun_NOUN_VERDICT, "%s: got %.80q, expected 64 hex digits as `pontoon policy explain` shows them", r.GetWhat(), r.GetId())
	default:
		row.Id = id
	}
	c := &metav1.Command{Kind: &metav1.Command_SetRevocation{SetRevocation: &metav1.SetRevocation{Revocation: row, Lift: req.GetLift()}}}
	err = s.except(ctx, c, row.GetRepositories(), image, &row.Id)
	return &adminv1.SetRevocationResponse{Revocation: revocationOf(row)}, err
}

// except proposes a command about a pattern. If it is about one image, that is resolved into the command's digest first.
func (s verdicts) except(ctx context.Context, c *metav1.Command, pattern, image string, digest *[]byte) error {
	in, err := selectionOf(pattern)
	if err != nil {
		return err
	}
	ends := c.GetSetRevocation().GetLift() || c.GetSetExemption() != nil && c.GetSetExemption().GetExemption().GetUntil() == 0
	err = look(ctx, s.ledger, pattern, func(v sight) (err error) {
		if in.name() != "" && !ends { // a project's name without /** would seem to have worked
			err = in.meantAsProject(v.View)
		}
		if image != "" && err == nil {
			var d meta.Digest
			d, err = v.source(pattern, image)
			*digest = d.Bytes()
		}
		if err == nil { // what is refused stays out of the log
			_, err = v.try(ctx, c)
		}
		return err
	})
	if err == nil {
		_, err = cause(ctx, s.ledger, c)
	}
	return err
}

// meantAsProject refuses a name of no repository that has some below it. Any other may be that of a promotion's new target.
func (s selection) meantAsProject(v *meta.View) error {
	if there, err := v.Matches(s.name()); there || err != nil {
		return err
	}
	if below, err := v.Matches(s.name() + "/**"); !below || err != nil {
		return err
	}
	return s.unknown()
}

func exemptionOf(e *metav1.Exemption) *adminv1.Exemption {
	return &adminv1.Exemption{
		Name: e.GetName(), Repositories: e.GetRepositories(), Id: e.GetId(), Package: e.GetPackage(), Digest: meta.Digest(e.GetDigest()).String(),
		Reason: e.GetReason(), Until: wallTime(e.GetUntil()), Set: actOf(e.GetSet()),
	}
}

func revocationOf(r *metav1.Revocation) *adminv1.Revocation {
	out := &adminv1.Revocation{
		What: strings.ToLower(strings.TrimPrefix(r.GetWhat().String(), "REVOKED_")), Id: hex.EncodeToString(r.GetId()),
		Repositories: r.GetRepositories(), Reason: r.GetReason(), Set: actOf(r.GetSet()),
	}
	if r.GetWhat() == metav1.Revoked_REVOKED_IMAGE {
		out.Id = meta.Digest(r.GetId()).String()
	}
	return out
}
