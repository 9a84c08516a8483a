package verdict

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// askAgain is how often --wait asks.
const askAgain = time.Second

func (p Program) explain() *cobra.Command {
	var wait time.Duration
	req := &adminv1.ExplainVerdictRequest{}
	cmd := &cobra.Command{
		Use: "explain REPOSITORY:TAG|REPOSITORY@DIGEST", Short: "Show an image's signatures and findings, and what each rule says",
		Long: "Show an image's signatures, findings, SBOMs and VEX, what each rule says, and what to do. The rules are those of its tag,\n" +
			"or for a digest all of its repository. With --tag they are asked whether that tag may move onto the image.\n\n" +
			"Exit code 0: it passes. 4: a rule refuses it. 5: it is not examined yet, or no node answers. 3: there is no such image.",
		Example: "  pontoon policy explain team/app:v1\n  pontoon policy explain team/app@sha256:... --tag prod-1 --wait 5m     # in a pipeline",
		Args:    p.between(1, 1), PreRunE: p.Filled("tag", "severity"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Repository, req.Reference, err = p.place(cmd, args[0], true); err != nil {
				return err
			}
			res, err := p.settled(cmd.Context(), req, time.Now().Add(wait))
			if err != nil {
				return err
			}
			err = p.Show(res, func(w io.Writer) {
				p.signatures(w, res)
				p.reports(w, res)
				p.rulings(w, res, req.GetTag())
			})
			switch {
			case err != nil, res.GetStanding() == met:
				return err
			case res.GetStanding() == pending:
				return p.Pending
			}
			return p.Unmet
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.Tag, "tag", "", "ask whether this tag of the repository may move onto the image")
	f.StringVar(&req.Severity, "severity", "", "list only findings of at least this: "+severityUsage)
	f.Var(verb.Duration(&wait, 0), "wait", "how long to wait until it is examined")
	return cmd
}

// settled asks until no rule waits for an examination, or the time is over.
func (p Program) settled(ctx context.Context, req *adminv1.ExplainVerdictRequest, end time.Time) (*adminv1.ExplainVerdictResponse, error) {
	for {
		res, err := call(ctx, p, client.ExplainVerdict, req)
		if res.GetStanding() != pending || !time.Now().Before(end) {
			return res, err
		}
		select {
		case <-time.After(askAgain):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (p Program) signatures(w io.Writer, res *adminv1.ExplainVerdictResponse) {
	image := res.GetImage()
	verb.Say(w, "image       %s@%s\nsignatures  %s", image.GetRepository(), image.GetDigest(), signed(image))
	if at := res.GetExamined(); at != nil {
		verb.Say(w, "            examined %s by revision %d of the policy", p.When(at.GetTime()), res.GetPolicy())
	}
	for _, s := range res.GetSignatures() {
		text := plain(s.GetFormat()) + " signature " + s.GetId()
		for _, line := range [][2]string{{"signer", s.GetSigner()}, {"subject", s.GetIdentity()}, {"key", cmp.Or(s.GetKeys()...)}, {"why", s.GetReason()}} {
			if line[1] != "" {
				text += "\n            " + line[0] + ": " + plain(line[1])
			}
		}
		if s.GetUntil() != nil {
			text += "\n            until: " + p.When(s.GetUntil())
		}
		verb.Say(w, "  %-9s %s", s.GetResult(), verb.Lines(text))
	}
	for _, a := range res.GetAttachments() {
		verb.Say(w, "%-11s %s %s", plain(a.GetKind()), plain(a.GetType()), a.GetDigest())
	}
}

func (p Program) reports(w io.Writer, res *adminv1.ExplainVerdictResponse) {
	verb.Say(w, "findings    %s", findings(res.GetImage()))
	for _, r := range res.GetReports() {
		verb.Say(w, "\nscan of %s by %s: %s", short(r.GetPlatform()), r.GetScanner(), strings.TrimSuffix(r.GetOutcome()+": "+plain(r.GetTrouble()), ": -"))
		if r.GetScanned() != nil {
			verb.Say(w, "last done %s in %v by %s, with a database of %s", p.When(r.GetScanned()), r.GetDuration().AsDuration().Round(time.Millisecond),
				plain(r.GetProgram()), p.When(r.GetDatabaseTime()))
		}
		if len(r.GetCovered()) > 0 {
			verb.Say(w, "it read %s", plain(strings.Join(r.GetCovered(), ", ")))
		}
		var rows [][]string
		for _, f := range r.GetFindings() {
			rows = append(rows, []string{
				plain(f.GetId()), f.GetSeverity(), plain(f.GetPackage()), plain(f.GetVersion()), plain(f.GetFixed()), p.When(f.GetFirstSeen()), note(f),
			})
		}
		if len(rows) > 0 {
			p.Columns(w, "FINDING\tSEVERITY\tPACKAGE\tVERSION\tFIXED IN\tFIRST SEEN\tNOTE", rows)
		}
		if r.GetUnlisted() > 0 {
			verb.Say(w, "%d more are not listed", r.GetUnlisted())
		}
	}
}

func note(f *adminv1.Vulnerability) string {
	switch {
	case f.GetExemption() != "":
		return "exempt: " + plain(f.GetExemption())
	case f.GetVexHonoured():
		return "does not count, by VEX: " + plain(f.GetVex())
	case f.GetVex() != "":
		return "counts, though VEX says: " + plain(f.GetVex())
	}
	return plain(meta.Line(f.GetTitle(), 80))
}

func (p Program) rulings(w io.Writer, res *adminv1.ExplainVerdictResponse, tag string) {
	image, all := res.GetImage(), true
	if verb.Say(w, ""); len(image.GetRulings()) == 0 {
		verb.Say(w, "no rule is about it")
	}
	for _, r := range image.GetRulings() {
		verb.Say(w, "%s %s: %s", strings.Replace(r.GetKind(), "require", "requirement", 1), r.GetRule(), strings.TrimSuffix(r.GetStanding()+": "+plain(r.GetWhy()), ": -"))
		if r.GetDeniesUnscanned() {
			verb.Say(w, "  fails closed: an image without a completed scan is denied")
		} else if r.GetKind() == "gate" {
			verb.Say(w, "  fails open: an image without a completed scan passes")
		}
		if r.GetExempt()+r.GetInGrace() > 0 {
			verb.Say(w, "  not counted: %d exempt, %d in their days of grace", r.GetExempt(), r.GetInGrace())
		}
		if all = all && r.GetStanding() == met; r.GetStanding() != met && res.GetStanding() != met {
			verb.Say(w, "  %s", remedy(res, r))
		}
	}
	switch {
	case tag == "":
	case res.GetStanding() != met:
		verb.Say(w, "tag %s may not move onto it now", tag)
	case all:
		verb.Say(w, "tag %s may move onto it", tag)
	default:
		verb.Say(w, "tag %s may move onto it all the same, since it names it now or did lately", tag)
	}
}

// remedy returns what to do about a rule that is not met.
func remedy(res *adminv1.ExplainVerdictResponse, r *adminv1.Ruling) string {
	image, gate := res.GetImage(), r.GetKind() == "gate"
	switch {
	case r.GetStanding() == pending:
		return "ask again, or with --wait"
	case len(r.GetFindings()) > 0 && len(res.GetBlocking()) > 0:
		return fmt.Sprintf("rebuild it with the fixed packages, or have an admin run `pontoon verdict exempt %s %s --for 30d --reason TEXT`",
			plain(strings.Join(res.GetBlocking(), " ")), image.GetRepository())
	case len(r.GetFindings()) > 0:
		return "rebuild it with the fixed packages"
	case r.GetDeniesUnscanned() && r.GetUnscanned():
		return "get each of its platforms scanned, which may need an admin to repair or add a scanner"
	case !gate && (image.GetSigned() == "revoked" || strings.Contains(r.GetWhy(), "was revoked")):
		return "sign it with another key, or use another image. `pontoon verdict revocations` lists the revocations"
	case len(r.GetSigners()) == 0:
		return "push an image that the rule can check"
	}
	return "have it signed by " + verb.Cell(r.GetSigners()...) + ", with cosign or notation, as REGISTRY/" + image.GetRepository() + "@" + image.GetDigest()
}
