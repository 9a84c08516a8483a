package cli

import (
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/verdictfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newSignature(a *app) *cobra.Command {
	return withManualPage("image-signing", group("signature", "List image signatures and revoke them", newSignatureList(a),
		group("revocation", "Revoke signatures and signing keys", replaces("verdict revoke", newRevocationCreate(a)),
			replaces("verdict revocations", newRevocationList(a)), replaces("verdict revoke --lift", newRevocationDelete(a)))))
}

func newSignatureList(a *app) *cobra.Command {
	req := &adminv1.ListVerdictsRequest{}
	cmd := newTagResultList(a, req, "list", "List images with their signers", "  pontoon signature list 'team/**' --unsigned")
	addUnsignedFlag(cmd, req)
	return cmd
}

func newRevocationCreate(a *app) *cobra.Command {
	req := &adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}}
	cmd := a.withRevocationRequest(req, &cobra.Command{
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

func newRevocationDelete(a *app) *cobra.Command {
	return a.withRevocationRequest(&adminv1.SetRevocationRequest{Revocation: &adminv1.Revocation{}, Lift: true}, &cobra.Command{
		Use: "delete IMAGE|REPOSITORY|PATTERN", Short: "Delete a revocation, so that the signatures are valid again",
		Example: "  pontoon signature revocation delete '**' --key cosign.pub",
	})
}

// withRevocationRequest adds the arguments and flags of a revocation to cmd, makes it send req, and returns cmd.
func (a *app) withRevocationRequest(req *adminv1.SetRevocationRequest, cmd *cobra.Command) *cobra.Command {
	var key, signature string
	cmd.Args, cmd.PreRunE = rangeArgs(1, 1), nonEmptyFlags("image", "key", "signature")
	r, f := req.GetRevocation(), cmd.Flags()
	f.StringVar(&r.Id, "image", "", "`DIGEST` of an image, in all repositories that match the pattern")
	f.StringVar(&key, "key", "", "`FILE` with a public key or certificate, or a key ID as shown by policy explain")
	f.StringVar(&signature, "signature", "", "`ID` of one signature, as shown by policy explain")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		var image string
		if r.Repositories, image, err = parseImageOrPattern(cmd, args[0], false); err != nil {
			return err
		}
		targets := [][2]string{{"image", image}, {"image", r.GetId()}, {"key", key}, {"signature", signature}}
		if err := setRevocationTarget(cmd, r, targets); err != nil {
			return err
		}
		if r.GetReason() == "" && !req.GetLift() {
			return usageErrorf(cmd, "--reason is missing: it is shown to users whose requests are denied")
		}
		res, err := call(cmd.Context(), a, verdictService, verdictClient.SetRevocation, req)
		if err != nil {
			return err
		}
		verb.Warn(a.err, res.GetWarnings())
		if !req.GetLift() && len(res.GetWarnings()) == 0 { // Nodes of earlier releases send no warnings.
			status, _ := call(cmd.Context(), a, statusService, statusClient.GetStatus, &adminv1.GetStatusRequest{}) // may be denied
			verb.Warn(a.err, revocationWarnings(status.GetCluster().GetVersion()))
		}
		return a.show(res, func(w io.Writer) {
			target := r.GetWhat() + " " + res.GetRevocation().GetId() + " in " + r.GetRepositories()
			if req.GetLift() {
				verb.Say(w, "deleted the revocation of %s", target)
				return
			}
			verb.Say(w, "revoked %s; `pontoon policy status --failing` lists the affected tags", target)
			verb.Say(w, "revocations are not replicated: repeat this command in each registry that has a replicated copy")
			if r.GetWhat() != "image" {
				verb.Say(w, "caches in other clusters keep serving images that this registry deleted before an upgrade to "+
					"command version 12, because their signatures are unknown: "+
					"if it had such an upgrade, delete the cached repositories there with `pontoon repo delete NAME`")
			}
			if r.GetRepositories() != "**" {
				verb.Say(w, "copies in other repositories still pass, including future ones. "+
					"To revoke it in all repositories, run `pontoon signature revocation create '**' --%s %s --reason TEXT`",
					r.GetWhat(), res.GetRevocation().GetId())
			}
		})
	}
	return cmd
}

// revocationWarnings returns the limits of a revocation at a command version, which is 0 if the caller may not read it.
func revocationWarnings(version uint32) []string {
	const fullRevocations = 12
	const limits = "revoked images are still replicated, and their platforms and former releases can be pulled by digest"
	switch {
	case version == 0:
		return []string{"if an admin has yet to finalize the upgrade to command version 12, " + limits}
	case version < fullRevocations:
		return []string{"until the upgrade is finalized, " + limits + ": upgrade all nodes, and run `pontoon cluster finalize`"}
	}
	return nil
}

// setRevocationTarget sets the kind and ID of r. Exactly one of the (kind, ID) pairs must have an ID.
func setRevocationTarget(cmd *cobra.Command, r *adminv1.Revocation, kinds [][2]string) (err error) {
	given := 0
	for _, kind := range kinds {
		if kind[1] != "" {
			r.What, r.Id, given = kind[0], kind[1], given+1
		}
	}
	if given != 1 {
		return usageErrorf(cmd, "expected an image, or repositories with one of --image, --key and --signature")
	}
	if _, statErr := os.Stat(r.GetId()); r.GetWhat() == "key" && (statErr == nil || len(strings.TrimPrefix(r.GetId(), "sha256:")) != 64) {
		r.Id, err = verdictfile.KeyID(r.GetId())
	}
	return err
}

func newRevocationList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List revocations", Example: "  pontoon signature revocation list", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, verdictService, verdictClient.ListExceptions, &adminv1.ListExceptionsRequest{})
			if err != nil {
				return err
			}
			res.Exemptions = nil
			return a.show(res, func(w io.Writer) {
				var rows [][]string
				for _, r := range res.GetRevocations() {
					rows = append(rows, []string{
						r.GetWhat(),
						r.GetId(),
						r.GetRepositories(),
						a.formatTime(r.GetSet().GetTime()),
						reportText(r.GetSet().GetBy()),
						reportText(r.GetReason()),
					})
				}
				a.writeTable(w, "KIND\tID\tIN\tSINCE\tBY\tREASON", rows)
			})
		},
	}
}
