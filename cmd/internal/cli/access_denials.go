package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

var denialService = newService(adminv1connect.NewDenialServiceClient)

func newAccessDenials(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "denials", Short: "Show why your recent pushes, pulls and logins were denied",
		Long: "Show why your own pushes, pulls and logins of the last 24 hours were denied, newest first, and what to do.\n\n" +
			"The command needs only a login. It lists the denials on all nodes. A node forgets them when it restarts.",
		Example: "  pontoon access denials --registry registry.example.com",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, denialService, adminv1connect.DenialServiceClient.ListDenials, &adminv1.ListDenialsRequest{})
			if err != nil {
				return err
			}
			if n := res.GetMissingNodes(); n > 0 {
				warning := fmt.Sprintf("the denials on %s are missing: no response, or an older release", verb.Count(int64(n), "node"))
				verb.Warn(cmd.ErrOrStderr(), []string{warning})
			}
			return a.show(res, func(w io.Writer) {
				if len(res.GetDenials()) == 0 {
					verb.Say(w,
						"none of your requests were denied in the last 24 hours. If a client failed, check that it is logged in as you")
				}
				for _, d := range res.GetDenials() {
					a.writeDenial(w, d)
				}
			})
		},
	}
}

func (a *app) writeDenial(w io.Writer, d *auditv1.Denial) {
	request := strings.TrimSpace(strings.Replace(d.GetOperation(), "check", "push or pull (HEAD)", 1) + " " + d.GetRepository())
	if reference := d.GetReference(); strings.Contains(reference, ":") {
		request += "@" + reference
	} else if reference != "" {
		request += ":" + reference
	}
	verb.Say(w, "%s  %s: %d, %s from %s", a.formatTime(d.GetTime()), request, d.GetStatus(), verb.Count(d.GetCount(), "request"), d.GetIp())
	verb.Say(w, "  reason: %s\n  what to do: %s", d.GetReason(), d.GetAdvice())
}
