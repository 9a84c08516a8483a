package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newRemoteShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a remote registry, its login and the expiry of its client certificate",
		Example: "  pontoon remote show hub", Args: remoteArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := call(cmd.Context(), a, remoteService, remoteClient.ListRemotes, &adminv1.ListRemotesRequest{})
			if err != nil {
				return err
			}
			found, err := a.remotesNamed(cmd, res.GetRemotes(), args[0])
			if err != nil {
				return err
			}
			if len(found) == 0 {
				return connect.NewError(connect.CodeNotFound, fmt.Errorf("remote %.80q: not found: see `pontoon remote list`", args[0]))
			}
			r := found[0]
			return a.show(r, func(w io.Writer) { a.writeRemote(w, r) })
		},
	}
}

func (a *app) writeRemote(w io.Writer, r *adminv1.Remote) {
	line := func(label, value string) {
		if value != "" {
			verb.Say(w, "%-19s %s", label, value)
		}
	}
	line("name", r.GetName())
	line("url", r.GetUrl())
	if r.GetShared() {
		line("shared", "yes")
	}
	if r.GetChanged() == nil { // the caller may only use the remote
		return
	}
	if e := r.GetEcr(); e != nil {
		line("login", "ECR in "+e.GetRegion()+", with the AWS credentials of each node")
		line("role", e.GetRole())
		if e.GetHasExternalId() {
			line("external ID", "set")
		}
	} else {
		line("user", cmp.Or(r.GetUser(), "none"))
	}
	if r.GetHasCa() {
		line("custom CA", "yes")
	}
	if c := r.GetClientCertificate(); c != nil {
		line("client certificate", c.GetSubject())
		line("certificate expiry", a.formatTime(c.GetExpires()))
	}
	line("limits", verb.Cell(remoteLimits(r)...))
	line("used by", remoteUsers(r))
	line("changed", a.formatTime(r.GetChanged()))
	if r.GetProblem() != "" {
		verb.Warn(w, []string{r.GetProblem()})
	}
}

// remoteUsers formats the replication rules and caches that use a remote. The API has the earlier names of these kinds.
func remoteUsers(r *adminv1.Remote) string {
	kinds := strings.NewReplacer("mirror ", "replication rule ", "proxy ", "cache ")
	var users []string
	for _, user := range r.GetUsedBy() {
		users = append(users, kinds.Replace(user))
	}
	return verb.Cell(users...)
}
