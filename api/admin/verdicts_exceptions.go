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

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (s verdictService) ListExceptions(ctx context.Context, _ *adminv1.ListExceptionsRequest) (*adminv1.ListExceptionsResponse, error) {
	out := &adminv1.ListExceptionsResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		pulled := slices.DeleteFunc(append(v.rights.Patterns(policy.Pull), v.rights.Listed()...), func(p string) bool {
			return !v.rights.Allows(policy.Pull, p)
		})
		related := func(pattern string) bool {
			return v.rights.Allows(policy.Pull, pattern) || slices.ContainsFunc(pulled, repoPattern(pattern).covers)
		}
		exemptions, readErr := v.Exemptions(time.Now().UnixNano())
		for _, e := range exemptions {
			if related(e.GetRepositories()) {
				out.Exemptions = append(out.Exemptions, exemptionOf(v.View, e))
			}
		}
		revocations, err := v.Revocations(math.MaxInt32) // few, because admins create each by hand
		for _, r := range revocations {
			if related(r.GetRepositories()) {
				out.Revocations = append(out.Revocations, revocationOf(r))
			}
		}
		return cmp.Or(readErr, err)
	})
}

func (s verdictService) SetExemption(ctx context.Context, req *adminv1.SetExemptionRequest) (*adminv1.SetExemptionResponse, error) {
	e := req.GetExemption()
	row := &metav1.Exemption{
		Name:         e.GetName(),
		Repositories: e.GetRepositories(),
		Id:           e.GetId(),
		Package:      e.GetPackage(),
		Reason:       e.GetReason(),
	}
	if e.GetUntil() != nil {
		left := time.Until(e.GetUntil().AsTime())
		if left <= 0 || left > 100*365*24*time.Hour {
			return nil, invalidField(metav1.Noun_NOUN_VERDICT, "until", "expected a time in the near future, or none to end the exemption")
		}
		row.Until = e.GetUntil().AsTime().UnixNano()
	}
	c := &metav1.Command{Kind: &metav1.Command_SetExemption{SetExemption: &metav1.SetExemption{Exemption: row}}}
	out := &adminv1.SetExemptionResponse{}
	err := s.prepareException(ctx, c, row.GetRepositories(), e.GetDigest(), &row.Digest, func(v callerView) {
		stored := proto.CloneOf(row)
		stored.ByRegistryAdmin = v.rights.Allows(policy.Administer, policy.Everything)
		out.Exemption, out.Warnings = exemptionOf(v.View, stored), v.exemptionWarnings(row)
	})
	switch {
	case err != nil:
	case req.GetDryRun():
		view := func(fn func(callerView) error) error { return viewAsCaller(ctx, s.ledger, row.GetRepositories(), fn) }
		out.Pulls, err = s.newPullPreview(view, c).run(ctx, pagedPreviewTimeout)
	default:
		_, err = propose(ctx, s.ledger, c)
	}
	return out, err
}

// otherPackageWarnings reports an exemption whose vulnerability the first affected images have only in other packages.
func (v callerView) otherPackageWarnings(e *metav1.Exemption) []string {
	if e.GetPackage() == "" || e.GetUntil() == 0 {
		return nil
	}
	began, q := time.Now(), meta.ImageQuery{Text: e.GetId()}
	q.Pattern, q.Size, q.Spent = e.GetRepositories(), minExamined, func() bool { return time.Since(began) > searchTimeout }
	page, _ := v.Browse(v.rights).Images(q, began.UnixNano()) // an ID that cannot be searched for causes no warning
	var packages []string
	for _, image := range page.Items {
		packages = append(packages, mapped(image.Matches, meta.Match.GetPackage)...)
	}
	if len(packages) == 0 || slices.Contains(packages, e.GetPackage()) {
		return nil
	}
	return []string{"the package must match exactly, but the vulnerability was found in other packages: " + joinFirst(distinct(packages))}
}

func (s verdictService) SetRevocation(ctx context.Context, req *adminv1.SetRevocationRequest) (*adminv1.SetRevocationResponse, error) {
	r, image := req.GetRevocation(), ""
	row := &metav1.Revocation{
		What:         metav1.Revoked(metav1.Revoked_value["REVOKED_"+strings.ToUpper(r.GetWhat())]),
		Repositories: r.GetRepositories(),
		Reason:       r.GetReason(),
	}
	id, err := hex.DecodeString(strings.TrimPrefix(r.GetId(), "sha256:"))
	switch {
	case row.GetWhat() == metav1.Revoked_REVOKED_UNSPECIFIED:
		return nil, invalidField(metav1.Noun_NOUN_VERDICT, "what", "got %.40q, expected image, signature or key", r.GetWhat())
	case row.GetWhat() == metav1.Revoked_REVOKED_IMAGE:
		image = r.GetId()
	case err != nil || len(id) != sha256.Size:
		return nil, invalid(metav1.Noun_NOUN_VERDICT, "%s: got %.80q, expected 64 hex digits as `pontoon policy explain` shows them",
			r.GetWhat(), r.GetId())
	default:
		row.Id = id
	}
	c := &metav1.Command{Kind: &metav1.Command_SetRevocation{SetRevocation: &metav1.SetRevocation{Revocation: row, Lift: req.GetLift()}}}
	out := &adminv1.SetRevocationResponse{}
	err = s.prepareException(ctx, c, row.GetRepositories(), image, &row.Id, func(v callerView) {
		out.Revocation = revocationOf(row)
		if !req.GetLift() && v.Access().Identities() != nil { // below command version 12
			out.Warnings = []string{"until the upgrade is finalized, revoked images are still replicated, and their platforms and " +
				"former releases can be pulled by digest: upgrade all nodes, and run `pontoon cluster finalize`"}
		}
		if !req.GetLift() && row.GetWhat() == metav1.Revoked_REVOKED_IMAGE {
			out.Warnings = append(out.Warnings, v.warnOfIndexes(row.GetRepositories(), meta.Digest(row.GetId()))...)
		}
	})
	if err == nil {
		_, err = propose(ctx, s.ledger, c)
	}
	return out, err
}

// warnOfIndexes names some indexes that list a revoked platform. Their pulls do not reveal a host's platform.
func (v callerView) warnOfIndexes(pattern string, platform meta.Digest) (warnings []string) {
	const maxSearched = 100
	repositories, _ := v.RepositoriesWithUnder(platform, repoPattern(pattern).prefix(), maxSearched) // the view keeps storage errors
	if !strings.Contains(pattern, "*") {
		repositories = []string{pattern}
	}
	for _, repository := range repositories {
		if !policy.Covers([]string{pattern}, repository) || !v.rights.Allows(policy.Pull, repository) {
			continue
		}
		indexes, _ := v.Users(repository, platform, maxNamesInMessage+1)
		for _, index := range indexes {
			if index != platform && len(warnings) < maxNamesInMessage {
				warnings = append(warnings, "the index "+repository+"@"+index.String()+
					" lists this image: if it has other platforms, revoke it too, or hosts with a local copy can still start the image")
			}
		}
	}
	if len(repositories) == maxSearched || len(warnings) == maxNamesInMessage {
		warnings = append(warnings, "more indexes may list this image: "+
			"revoke the indexes in `pontoon policy status --failing` too, or hosts with a local copy can still start the image")
	}
	return warnings
}

// checkRevocable rejects an alias, because pulls by an alias follow the revocations of the new name.
func (v callerView) checkRevocable(repository string) error {
	current := v.Access().Resolve(repository)
	if current == repository {
		return nil
	}
	return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NAME,
		"%s was renamed, so a revocation under that name would have no effect: revoke under %s",
		repository, cmp.Or(v.ifPullable(current), "the new name, or ask an admin"))
}

// prepareException validates an exemption or revocation for a pattern. If image is set, it first resolves the image and
// stores its digest in the command through digest. It calls respond once the command is complete.
func (s verdictService) prepareException(
	ctx context.Context, c *metav1.Command, pattern, image string, digest *[]byte, respond func(callerView),
) error {
	in, err := parsePattern(pattern)
	if err != nil {
		return err
	}
	endsExemption := c.GetSetExemption() != nil && c.GetSetExemption().GetExemption().GetUntil() == 0
	ends := c.GetSetRevocation().GetLift() || endsExemption
	return viewAsCaller(ctx, s.ledger, pattern, func(v callerView) (err error) {
		if in.name() != "" && !ends { // a project name without /** would silently have no effect
			err = in.checkNotProject(v.View)
		}
		if c.GetSetRevocation() != nil && !ends && err == nil {
			err = v.checkRevocable(pattern)
		}
		if image != "" && err == nil {
			var d meta.Digest
			d, err = meta.ParseDigest(image) // a digest needs no pull permission, which the admin of an alias may lack
			if err != nil {
				d, err = v.resolve(pattern, image)
			}
			*digest = d.Bytes()
		}
		if err == nil { // keep a rejected command out of the log
			respond(v)
			_, err = v.try(ctx, c)
		}
		return err
	})
}

// checkNotProject rejects a name that is not a repository but has repositories below it. Other unknown names are
// accepted, because they may become the target of a promotion.
func (p repoPattern) checkNotProject(v *meta.View) error {
	if exists, err := v.Matches(p.name()); exists || err != nil {
		return err
	}
	if below, err := v.Matches(p.name() + "/**"); !below || err != nil {
		return err
	}
	return p.notFoundError()
}

func exemptionOf(v *meta.View, e *metav1.Exemption) *adminv1.Exemption {
	return &adminv1.Exemption{
		Name:         e.GetName(),
		Repositories: e.GetRepositories(),
		Id:           e.GetId(),
		Package:      e.GetPackage(),
		Digest:       meta.Digest(e.GetDigest()).String(),
		Reason:       e.GetReason(),
		Until:        timestampOf(e.GetUntil()),
		Set:          actOf(e.GetSet()),
		IgnoredBy:    v.IgnoredBy(e),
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
