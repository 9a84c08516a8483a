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

func (p Program) exempt() *cobra.Command {
	var span, until string
	e := &adminv1.Exemption{}
	cmd := &cobra.Command{
		Use: "create ID... REPOSITORY|PATTERN|IMAGE", Short: "Keep vulnerabilities from counting at gates, for a time",
		Long: "Keep a vulnerability from counting at the gates of repositories that you administer, or only for one image there. For a\n" +
			"promotion, name its target. Exempting the same again, or more, under the same name replaces the exemption.\n" +
			"Each ID gets its own exemption.",
		Example: "  pontoon vulnerability exemption create CVE-2024-3094 'team/**' --for 30d --reason 'xz is not run, ticket 4711'\n" +
			"  pontoon vulnerability exemption create CVE-2024-3094 team/app@sha256:... --until 2027-03-01 --reason 'hotfix'",
		Args: p.between(2, math.MaxInt), PreRunE: p.Filled("for", "until", "name", "package"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ids := args[:len(args)-1]
			if len(ids) > 1 && e.GetName() != "" {
				return p.Usage(cmd, "--name applies to one exemption, but %d IDs were given", len(ids))
			}
			if e.Repositories, e.Digest, err = p.place(cmd, args[len(ids)], false); err != nil {
				return err
			}
			if e.Until, err = p.end(cmd, span, until); err != nil {
				return err
			}
			if e.GetReason() == "" {
				return p.Usage(cmd, "--reason is missing: say why it need not count")
			}
			return p.exemptAll(cmd.Context(), e, ids)
		},
	}
	f := cmd.Flags()
	f.StringVar(&span, "for", "", "how long, such as 30d or 12h")
	f.StringVar(&until, "until", "", "a day or a time, local unless it has a zone")
	f.StringVar(&e.Reason, "reason", "", reasonUsage)
	f.StringVar(&e.Name, "name", "", "tells several exemptions of one place apart (default: the ID and the package, in lower case)")
	f.StringVar(&e.Package, "package", "", "only in the package of this name")
	return cmd
}

// exemptAll sets a copy of an exemption for each ID. It stops at the first error; repeating it is safe.
func (p Program) exemptAll(ctx context.Context, template *adminv1.Exemption, ids []string) error {
	all := &adminv1.ListExceptionsResponse{}
	var result proto.Message = all
	for i, id := range ids {
		e := proto.CloneOf(template)
		e.Id, e.Name = id, nameOf(cmp.Or(e.GetName(), strings.TrimSuffix(id+"-"+e.GetPackage(), "-")))
		res, err := call(ctx, p, client.SetExemption, &adminv1.SetExemptionRequest{Exemption: e})
		if err != nil && i > 0 {
			return fmt.Errorf("exempt %s, after %d of %d IDs were exempted: %w", plain(id), i, len(ids), err)
		} else if err != nil {
			return err
		}
		if all.Exemptions = append(all.Exemptions, res.GetExemption()); len(ids) == 1 {
			result = res
		}
	}
	return p.Show(result, func(w io.Writer) {
		for _, e := range all.GetExemptions() {
			verb.Say(w, "exempted %s in %s as %s until %s", plain(e.GetId()), scope(e), plain(e.GetName()), p.When(e.GetUntil()))
		}
	})
}

// nameOf makes a name of an id such as RHSA-2024:1234.
func nameOf(id string) string { return strings.ToLower(strings.ReplaceAll(id, ":", "-")) }

func scope(e *adminv1.Exemption) string {
	return strings.TrimSuffix(e.GetRepositories()+"@"+e.GetDigest(), "@")
}

func (p Program) end(cmd *cobra.Command, span, until string) (*timestamppb.Timestamp, error) {
	if (span == "") == (until == "") {
		return nil, p.Usage(cmd, "an exemption has an end: expected either --for or --until")
	}
	if ttl, err := config.ParseDuration(span); err == nil && ttl > 0 {
		return timestamppb.New(time.Now().Add(ttl)), nil
	}
	if end, ok := verb.ParseTime(until, time.Local); ok && time.Until(end) > 0 {
		return timestamppb.New(end), nil
	}
	return nil, p.Usage(cmd, "got %q, expected an end in the future, as in --for 30d or --until 2027-03-01", span+until)
}

func (p Program) unexempt() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME REPOSITORY|PATTERN", Short: "End an exemption before its time",
		Example: "  pontoon vulnerability exemption delete cve-2024-3094 'team/**'",
		Args:    p.between(2, 2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			e := &adminv1.Exemption{Name: nameOf(args[0])}
			if e.Repositories, _, err = p.place(cmd, args[1], false); err != nil {
				return err
			}
			res, err := call(cmd.Context(), p, client.SetExemption, &adminv1.SetExemptionRequest{Exemption: e})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { verb.Say(w, "ended exemption %s of %s", e.GetName(), e.GetRepositories()) })
		},
	}
}

func (p Program) exemptions() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the exemptions that have not ended", Example: "  pontoon vulnerability exemption list", Args: p.Exactly(0),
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
						plain(e.GetName()), scope(e), plain(e.GetId()), plain(e.GetPackage()), p.When(e.GetUntil()), plain(e.GetSet().GetBy()), plain(e.GetReason()),
					})
				}
				p.Columns(w, "NAME\tIN\tFINDING\tPACKAGE\tUNTIL\tBY\tREASON", rows)
			})
		},
	}
}

func (p Program) revoke() *cobra.Command {
	req := &adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}}
	cmd := p.setRevocation(req, &cobra.Command{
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

func (p Program) unrevoke() *cobra.Command {
	return p.setRevocation(&adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}, Lift: true}, &cobra.Command{
		Use: "delete IMAGE|REPOSITORY|PATTERN", Short: "Delete a revocation, so that the signatures are valid again",
		Example: "  pontoon signature revocation delete '**' --key cosign.pub",
	})
}

// revokeOrLift builds `verdict revoke`, which creates a revocation, or deletes it with --lift.
func (p Program) revokeOrLift() *cobra.Command {
	req := &adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}}
	cmd := p.setRevocation(req, &cobra.Command{Use: "revoke IMAGE|REPOSITORY|PATTERN", Short: "Create or delete a signature revocation"})
	cmd.Flags().StringVar(&req.Revocation.Reason, "reason", "", reasonUsage)
	cmd.Flags().BoolVar(&req.Lift, "lift", false, "delete the revocation")
	return cmd
}

// setRevocation completes a command that sends req.
func (p Program) setRevocation(req *adminv1.SetRevocationRequest, cmd *cobra.Command) *cobra.Command {
	var key, signature string
	cmd.Args, cmd.PreRunE = p.between(1, 1), p.Filled("image", "key", "signature")
	r, f := req.GetRevocation(), cmd.Flags()
	f.StringVar(&r.Id, "image", "", "the `DIGEST` of an image, in all repositories of a pattern")
	f.StringVar(&key, "key", "", "a `FILE` with a public key or a certificate, or the key as explain shows it")
	f.StringVar(&signature, "signature", "", "the `ID` of one signature, as explain shows it")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var image string
		if r.Repositories, image, err = p.place(cmd, args[0], false); err != nil {
			return err
		}
		if err := p.revoked(cmd, r, [][2]string{{"image", image}, {"image", r.GetId()}, {"key", key}, {"signature", signature}}); err != nil {
			return err
		}
		if r.GetReason() == "" && !req.GetLift() {
			return p.Usage(cmd, "--reason is missing: those who are refused will read it")
		}
		res, err := call(cmd.Context(), p, client.SetRevocation, req)
		if err != nil {
			return err
		}
		return p.Show(res, func(w io.Writer) {
			what := r.GetWhat() + " " + res.GetRevocation().GetId() + " in " + r.GetRepositories()
			if req.GetLift() {
				verb.Say(w, "lifted the revocation of %s", what)
				return
			}
			verb.Say(w, "revoked %s; `pontoon verdict list --failing` shows the tags that needed it", what)
			if r.GetRepositories() != "**" {
				verb.Say(w, "a copy that is elsewhere, or is pushed there, still passes. For all repositories: `pontoon verdict revoke '**' --%s %s --reason TEXT`",
					r.GetWhat(), res.GetRevocation().GetId())
			}
		})
	}
	return cmd
}

// revoked fills in the one of the kinds that has an id.
func (p Program) revoked(cmd *cobra.Command, r *adminv1.Revocation, kinds [][2]string) (err error) {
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

func (p Program) revocations() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List what is revoked", Example: "  pontoon signature revocation list", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), p, client.ListExceptions, &adminv1.ListExceptionsRequest{})
			if err != nil {
				return err
			}
			res.Exemptions = nil
			return p.Show(res, func(w io.Writer) {
				var rows [][]string
				for _, r := range res.GetRevocations() {
					rows = append(rows, []string{r.GetWhat(), r.GetId(), r.GetRepositories(), p.When(r.GetSet().GetTime()), plain(r.GetSet().GetBy()), plain(r.GetReason())})
				}
				p.Columns(w, "WHAT\tID\tIN\tSINCE\tBY\tREASON", rows)
			})
		},
	}
}
