package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// explainPollInterval is the time between polls with --wait.
const explainPollInterval = time.Second

func newPolicyExplain(a *app) *cobra.Command {
	var wait time.Duration
	req := &adminv1.ExplainVerdictRequest{}
	cmd := &cobra.Command{
		Use:   "explain REPOSITORY:TAG|REPOSITORY@DIGEST",
		Short: "Show an image's signatures and vulnerabilities, and why it passes or fails",
		Long: "Show an image's signatures, vulnerabilities, SBOMs and VEX statements, the result of each policy rule, and how to\n" +
			"fix violations. For a tag, the rules that match the tag are evaluated. For a digest, all rules of the repository\n" +
			"are evaluated. With --tag, the command checks whether that tag can be set to the image.\n\n" +
			"Exit codes: 0 the image passes; 3 the image does not exist; 4 a rule denies it; 5 it is not verified or scanned\n" +
			"yet, or no node responds.",
		Example: "  pontoon policy explain team/app:v1\n" +
			"  pontoon policy explain team/app@sha256:... --tag prod-1 --wait 5m     # in a pipeline",
		Args:    rangeArgs(1, 1),
		PreRunE: nonEmptyFlags("tag", "severity"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Repository, req.Reference, err = parseImageOrPattern(cmd, args[0], true); err != nil {
				return err
			}
			res, err := a.waitForEvaluation(cmd.Context(), req, time.Now().Add(wait))
			if err != nil {
				return err
			}
			err = a.show(res, func(w io.Writer) {
				a.writeSignatures(w, res)
				a.writeScanReports(w, res)
				writeRuleResults(w, res, req.GetTag())
			})
			switch {
			case err != nil, res.GetStanding() == ruleMet:
				return err
			case res.GetStanding() == rulePending:
				return &exitError{code: exitUnavailable}
			}
			return &exitError{code: exitConflict}
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.Tag, "tag", "", "check whether this `TAG` of the repository can be set to the image")
	f.StringVar(&req.Severity, "severity", "", "list only vulnerabilities of this `SEVERITY` or higher: "+severityUsage)
	f.Var(newDurationFlag(&wait, 0), "wait", "how long to wait until the image is verified and scanned")
	return cmd
}

// waitForEvaluation polls until no rule is waiting for a verification or a scan, or until the time end.
func (a *app) waitForEvaluation(
	ctx context.Context, req *adminv1.ExplainVerdictRequest, end time.Time,
) (*adminv1.ExplainVerdictResponse, error) {
	for {
		res, err := call(ctx, a, verdictService, verdictClient.ExplainVerdict, req)
		if res.GetStanding() != rulePending || !time.Now().Before(end) {
			return res, err
		}
		if !pace.Sleep(ctx, explainPollInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

func (a *app) writeSignatures(w io.Writer, res *adminv1.ExplainVerdictResponse) {
	image := res.GetImage()
	verb.Say(w, "image       %s@%s\nsignatures  %s", image.GetRepository(), image.GetDigest(), formatSigners(image))
	if at := res.GetExamined(); at != nil && res.GetPolicy() == 0 { // only the project has a policy
		verb.Say(w, "            verified %s", a.formatTime(at.GetTime()))
	} else if at != nil {
		verb.Say(w, "            verified %s with revision %d of the policy", a.formatTime(at.GetTime()), res.GetPolicy())
	}
	for _, s := range res.GetSignatures() {
		text := reportText(s.GetFormat()) + " signature " + s.GetId()
		details := [][2]string{
			{"signer", s.GetSigner()},
			{"subject", s.GetIdentity()},
			{"key", cmp.Or(s.GetKeys()...)},
			{"reason", s.GetReason()},
		}
		for _, line := range details {
			if line[1] != "" {
				text += "\n            " + line[0] + ": " + reportText(line[1])
			}
		}
		if s.GetUntil() != nil {
			text += "\n            until: " + a.formatTime(s.GetUntil())
		}
		verb.Say(w, "  %-9s %s", s.GetResult(), verb.Lines(text))
	}
	for _, attached := range res.GetAttachments() {
		verb.Say(w, "%-11s %s %s", reportText(attached.GetKind()), reportText(attached.GetType()), attached.GetDigest())
	}
}

func (a *app) writeScanReports(w io.Writer, res *adminv1.ExplainVerdictResponse) {
	verb.Say(w, "vulnerabilities: %s", formatVulnerabilities(res.GetImage()))
	for _, r := range res.GetReports() {
		outcome := strings.TrimSuffix(r.GetOutcome()+": "+reportText(r.GetTrouble()), ": -")
		verb.Say(w, "\nscan of %s by %s: %s", shortDigest(r.GetPlatform()), r.GetScanner(), outcome)
		if r.GetScanned() != nil {
			database := ""
			if r.GetDatabaseTime() != nil {
				database = ", with a database from " + a.formatTime(r.GetDatabaseTime())
			}
			verb.Say(w, "last scanned %s in %v by %s%s",
				a.formatTime(r.GetScanned()), r.GetDuration().AsDuration().Round(time.Millisecond), reportText(r.GetProgram()), database)
		}
		if len(r.GetCovered()) > 0 {
			verb.Say(w, "scanned: %s", reportText(strings.Join(r.GetCovered(), ", ")))
		} else if r.GetOutcome() == "done" {
			verb.Say(w, "coverage unknown: the scanner found no packages, or does not report which it checked")
		}
		var rows [][]string
		for _, f := range r.GetFindings() {
			rows = append(rows, []string{
				reportText(f.GetId()),
				f.GetSeverity(),
				reportText(f.GetPackage()),
				reportText(f.GetVersion()),
				reportText(f.GetFixed()),
				a.formatTime(f.GetFirstSeen()),
				vulnerabilityNote(f),
			})
		}
		if len(rows) > 0 {
			a.writeTable(w, "VULNERABILITY\tSEVERITY\tPACKAGE\tVERSION\tFIXED IN\tFIRST SEEN\tNOTE", rows)
		}
		if r.GetUnlisted() > 0 {
			verb.Say(w, "%d more are not listed", r.GetUnlisted())
		}
	}
}

// policyKind returns the name that the manual uses for a kind of rule.
func policyKind(kind string) string {
	return cmp.Or(map[string]string{"require": "signature policy", "gate": "vulnerability policy"}[kind], kind)
}

func vulnerabilityNote(f *adminv1.Vulnerability) string {
	switch {
	case f.GetExemption() != "":
		return "exempt: " + reportText(f.GetExemption())
	case f.GetVexHonoured():
		return "suppressed by VEX: " + reportText(f.GetVex())
	case f.GetVex() != "":
		return "not suppressed, despite VEX: " + reportText(f.GetVex())
	}
	return reportText(meta.Line(f.GetTitle(), 80))
}

func writeRuleResults(w io.Writer, res *adminv1.ExplainVerdictResponse, tag string) {
	image, allMet := res.GetImage(), true
	verb.Say(w, "")
	if len(image.GetRulings()) == 0 {
		verb.Say(w, "no policy rule applies to this image")
	}
	for _, r := range image.GetRulings() {
		result := strings.TrimSuffix(r.GetStanding()+": "+reportText(r.GetWhy()), ": -")
		verb.Say(w, "%s %s: %s", policyKind(r.GetKind()), r.GetRule(), result)
		if r.GetDeniesUnscanned() {
			verb.Say(w, "  fails closed: an image without a completed scan is denied")
		} else if r.GetKind() == "gate" {
			verb.Say(w, "  fails open: an image without a completed scan passes")
		}
		if r.GetDeniesProjectExemptions() {
			verb.Say(w, "  accepts only the exemptions that a registry-wide admin created")
		}
		if r.GetExempt()+r.GetInGrace() > 0 {
			verb.Say(w, "  ignored: %d exempt, %d in their grace period", r.GetExempt(), r.GetInGrace())
		}
		allMet = allMet && r.GetStanding() == ruleMet
		if r.GetStanding() != ruleMet && res.GetStanding() != ruleMet {
			verb.Say(w, "  %s", suggestFix(res, r))
		}
	}
	switch {
	case tag == "":
	case res.GetStanding() != ruleMet:
		verb.Say(w, "tag %s cannot be set to this image now", tag)
	case allMet:
		verb.Say(w, "tag %s can be set to this image", tag)
	default:
		verb.Say(w, "tag %s can still be set to this image, because it points to it now or did recently", tag)
	}
}

// suggestFix returns what to do about a rule that is not met.
func suggestFix(res *adminv1.ExplainVerdictResponse, r *adminv1.Ruling) string {
	image, gate := res.GetImage(), r.GetKind() == "gate"
	switch {
	case r.GetStanding() == rulePending:
		return "try again later, or use --wait"
	case len(r.GetFindings()) > 0 && len(res.GetBlocking()) > 0:
		admin := "an admin"
		if r.GetDeniesProjectExemptions() {
			admin = "a registry-wide admin"
		}
		return fmt.Sprintf("rebuild it with the fixed packages, "+
			"or have %s run `pontoon vulnerability exemption create %s %s --for 30d --reason TEXT`",
			admin, reportText(strings.Join(res.GetBlocking(), " ")), image.GetRepository())
	case len(r.GetFindings()) > 0:
		return "rebuild it with the fixed packages"
	case r.GetDeniesUnscanned() && r.GetUnscanned():
		return "scan each of its platforms, on a base image that the scanner supports; an admin may need to repair or add a scanner"
	case !gate && (image.GetSigned() == "revoked" || strings.Contains(r.GetWhy(), "was revoked")):
		return "sign it with another key, or use another image. `pontoon signature revocation list` lists the revocations"
	case len(r.GetSigners()) == 0:
		return "push an image that the rule can check"
	}
	return "have it signed by " + verb.Cell(r.GetSigners()...) +
		", with cosign or notation, as REGISTRY/" + image.GetRepository() + "@" + image.GetDigest()
}
