package verdict

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/verdictfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const reasonUsage = "the reason (required); everyone who can pull from the repositories can read it"

func (p Program) newExemptionCreate() *cobra.Command {
	var span, until string
	e := &adminv1.Exemption{}
	cmd := &cobra.Command{
		Use: "create ID... REPOSITORY|PATTERN|IMAGE", Short: "Exempt vulnerabilities from policies for a limited time",
		Long: "Exempt vulnerabilities from the vulnerability policies of repositories that you administer, or of one image in such\n" +
			"a repository. For a promotion, specify the target repository.\n\n" +
			"Each ID gets its own exemption. An existing exemption with the same name is replaced.",
		Example: "  pontoon vulnerability exemption create CVE-2024-3094 'team/**' --for 30d --reason 'xz is not run, ticket 4711'\n" +
			"  pontoon vulnerability exemption create CVE-2024-3094 team/app@sha256:... --until 2027-03-01 --reason 'hotfix'",
		Args: p.between(2, math.MaxInt), PreRunE: p.Filled("for", "until", "name", "package"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ids := args[:len(args)-1]
			if len(ids) > 1 && e.GetName() != "" {
				return p.Usage(cmd, "--name applies to one exemption, but %d IDs were given", len(ids))
			}
			if e.Repositories, e.Digest, err = p.parseImageOrPattern(cmd, args[len(ids)], false); err != nil {
				return err
			}
			if e.Until, err = p.parseExemptionEnd(cmd, span, until); err != nil {
				return err
			}
			if e.GetReason() == "" {
				return p.Usage(cmd, "--reason is missing: explain why the vulnerability is acceptable")
			}
			return p.createExemptions(cmd.Context(), e, ids)
		},
	}
	f := cmd.Flags()
	f.StringVar(&span, "for", "", "`DURATION` of the exemption, such as 30d or 12h")
	f.StringVar(&until, "until", "", "date or `TIME` at which the exemption expires (local unless it has a time zone)")
	f.StringVar(&e.Reason, "reason", "", reasonUsage)
	f.StringVar(&e.Name, "name", "", "`NAME` of the exemption, unique for its repositories (default: the ID and the package, in lower case)")
	f.StringVar(&e.Package, "package", "", "exempt the vulnerability only in the package with this `NAME`")
	return cmd
}

// exemptAll sets a copy of an exemption for each ID. It stops at the first error; repeating it is safe.
func (p Program) createExemptions(ctx context.Context, template *adminv1.Exemption, ids []string) error {
	all := &adminv1.ListExceptionsResponse{}
	var result proto.Message = all
	for i, id := range ids {
		e := proto.CloneOf(template)
		e.Id, e.Name = id, exemptionName(cmp.Or(e.GetName(), strings.TrimSuffix(id+"-"+e.GetPackage(), "-")))
		res, err := call(ctx, p, client.SetExemption, &adminv1.SetExemptionRequest{Exemption: e})
		if err != nil && i > 0 {
			return fmt.Errorf("exempt %s, after %d of %d IDs were exempted: %w", reportText(id), i, len(ids), err)
		} else if err != nil {
			return err
		}
		if all.Exemptions = append(all.Exemptions, res.GetExemption()); len(ids) == 1 {
			result = res
		}
	}
	return p.Show(result, func(w io.Writer) {
		for _, e := range all.GetExemptions() {
			verb.Say(w, "exempted %s in %s as %s until %s", reportText(e.GetId()), exemptionScope(e), reportText(e.GetName()), p.When(e.GetUntil()))
		}
	})
}

// nameOf makes a name of an id such as RHSA-2024:1234.
func exemptionName(id string) string { return strings.ToLower(strings.ReplaceAll(id, ":", "-")) }

func exemptionScope(e *adminv1.Exemption) string {
	return strings.TrimSuffix(e.GetRepositories()+"@"+e.GetDigest(), "@")
}

func (p Program) parseExemptionEnd(cmd *cobra.Command, span, until string) (*timestamppb.Timestamp, error) {
	if (span == "") == (until == "") {
		return nil, p.Usage(cmd, "an exemption must expire: expected either --for or --until")
	}
	if ttl, err := config.ParseDuration(span); err == nil && ttl > 0 {
		return timestamppb.New(time.Now().Add(ttl)), nil
	}
	if end, ok := verb.ParseTime(until, time.Local); ok && time.Until(end) > 0 {
		return timestamppb.New(end), nil
	}
	return nil, p.Usage(cmd, "got %q, expected a time in the future, as in --for 30d or --until 2027-03-01", span+until)
}

func (p Program) newExemptionDelete() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME REPOSITORY|PATTERN", Short: "Delete an exemption before it expires",
		Example: "  pontoon vulnerability exemption delete cve-2024-3094 'team/**'",
		Args:    p.between(2, 2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			e := &adminv1.Exemption{Name: exemptionName(args[0])}
			if e.Repositories, _, err = p.parseImageOrPattern(cmd, args[1], false); err != nil {
				return err
			}
			res, err := call(cmd.Context(), p, client.SetExemption, &adminv1.SetExemptionRequest{Exemption: e})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { verb.Say(w, "deleted exemption %s of %s", e.GetName(), e.GetRepositories()) })
		},
	}
}

func (p Program) newExemptionList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List active exemptions", Example: "  pontoon vulnerability exemption list", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), p, client.ListExceptions, &adminv1.ListExceptionsRequest{})
			if err != nil {
				return err
			}
			res.Revocations = nil
			return p.Show(res, func(w io.Writer) {
				var rows [][]string
				for _, e := range res.GetExemptions() {
					rows = append(rows, []string{
						reportText(e.GetName()), exemptionScope(e), reportText(e.GetId()), reportText(e.GetPackage()), p.When(e.GetUntil()), reportText(e.GetSet().GetBy()), reportText(e.GetReason()),
					})
				}
				p.Columns(w, "NAME\tIN\tVULNERABILITY\tPACKAGE\tUNTIL\tBY\tREASON", rows)
			})
		},
	}
}

func (p Program) newRevocationCreate() *cobra.Command {
	req := &adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}}
	cmd := p.withRevocationRequest(req, &cobra.Command{
		Use: "create IMAGE|REPOSITORY|PATTERN", Short: "Revoke the signatures of an image, one signature, or a signing key",
		Long: "Revoke all signatures of an image, including future ones. With --image, --key or --signature, revoke the matching\n" +
			"signatures in repositories that you administer.\n\n" +
			"A tag that requires a revoked signature can no longer be moved or restored to the image. Existing tags are kept.",
		Example: "  pontoon signature revocation create team/app:v1 --reason 'built from a bad commit'\n" +
			"  pontoon signature revocation create '**' --key cosign.pub --reason 'the key has leaked'",
	})
	cmd.Flags().StringVar(&req.Revocation.Reason, "reason", "", reasonUsage)
	return cmd
}

func (p Program) newRevocationDelete() *cobra.Command {
	return p.withRevocationRequest(&adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}, Lift: true}, &cobra.Command{
		Use: "delete IMAGE|REPOSITORY|PATTERN", Short: "Delete a revocation, so that the signatures are valid again",
		Example: "  pontoon signature revocation delete '**' --key cosign.pub",
	})
}

// revokeOrLift builds `verdict revoke`, which creates a revocation, or deletes it with --lift.
func (p Program) newVerdictRevoke() *cobra.Command {
	req := &adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}}
	cmd := p.withRevocationRequest(req, &cobra.Command{Use: "revoke IMAGE|REPOSITORY|PATTERN", Short: "Create or delete a signature revocation"})
	cmd.Flags().StringVar(&req.Revocation.Reason, "reason", "", reasonUsage)
	cmd.Flags().BoolVar(&req.Lift, "lift", false, "delete the revocation")
	return cmd
}

// setRevocation completes a command that sends req.
func (p Program) withRevocationRequest(req *adminv1.SetRevocationRequest, cmd *cobra.Command) *cobra.Command {
	var key, signature string
	cmd.Args, cmd.PreRunE = p.between(1, 1), p.Filled("image", "key", "signature")
	r, f := req.GetRevocation(), cmd.Flags()
	f.StringVar(&r.Id, "image", "", "`DIGEST` of an image, in all repositories that match the pattern")
	f.StringVar(&key, "key", "", "`FILE` with a public key or certificate, or a key ID as shown by policy explain")
	f.StringVar(&signature, "signature", "", "`ID` of one signature, as shown by policy explain")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var image string
		if r.Repositories, image, err = p.parseImageOrPattern(cmd, args[0], false); err != nil {
			return err
		}
		if err := p.setRevocationTarget(cmd, r, [][2]string{{"image", image}, {"image", r.GetId()}, {"key", key}, {"signature", signature}}); err != nil {
			return err
		}
		if r.GetReason() == "" && !req.GetLift() {
			return p.Usage(cmd, "--reason is missing: it is shown to users whose requests are denied")
		}
		res, err := call(cmd.Context(), p, client.SetRevocation, req)
		if err != nil {
			return err
		}
		return p.Show(res, func(w io.Writer) {
			what := r.GetWhat() + " " + res.GetRevocation().GetId() + " in " + r.GetRepositories()
			if req.GetLift() {
				verb.Say(w, "deleted the revocation of %s", what)
				return
			}
			verb.Say(w, "revoked %s; `pontoon policy status --failing` lists the affected tags", what)
			if r.GetRepositories() != "**" {
				verb.Say(w, "copies in other repositories still pass, including future ones. To revoke it everywhere, run `pontoon signature revocation create '**' --%s %s --reason TEXT`",
					r.GetWhat(), res.GetRevocation().GetId())
			}
		})
	}
	return cmd
}

// revoked fills in the one of the kinds that has an id.
func (p Program) setRevocationTarget(cmd *cobra.Command, r *adminv1.Revocation, kinds [][2]string) (err error) {
	given := 0
	for _, kind := range kinds {
		if kind[1] != "" {
			r.What, r.Id, given = kind[0], kind[1], given+1
		}
	}
	if given != 1 {
		return p.Usage(cmd, "expected an image, or repositories with one of --image, --key and --signature")
	}
	if _, absent := os.Stat(r.GetId()); r.GetWhat() == "key" && (absent == nil || len(strings.TrimPrefix(r.GetId(), "sha256:")) != 64) {
		r.Id, err = verdictfile.KeyID(r.GetId())
	}
	return err
}

func (p Program) newRevocationList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List revocations", Example: "  pontoon signature revocation list", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), p, client.ListExceptions, &adminv1.ListExceptionsRequest{})
			if err != nil {
				return err
			}
			res.Exemptions = nil
			return p.Show(res, func(w io.Writer) {
				var rows [][]string
				for _, r := range res.GetRevocations() {
					rows = append(rows, []string{r.GetWhat(), r.GetId(), r.GetRepositories(), p.When(r.GetSet().GetTime()), reportText(r.GetSet().GetBy()), reportText(r.GetReason())})
				}
				p.Columns(w, "KIND\tID\tIN\tSINCE\tBY\tREASON", rows)
			})
		},
	}
}
