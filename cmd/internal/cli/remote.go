package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type remoteClient = adminv1connect.RemoteServiceClient

var remoteService = newService(adminv1connect.NewRemoteServiceClient)

func newRemote(a *app) *cobra.Command {
	return withProjectNames(group("remote", "Manage remote registries for replication and pull-through caches",
		newRemoteCreate(a), newRemoteUpdate(a), newRemoteList(a), newRemoteShow(a), newRemoteCheck(a), newRemoteDelete(a)))
}

// remoteArgs checks the number of arguments, and that the first is a name rather than a URL. Names are recorded in the
// audit log, and a URL may contain a password.
func remoteArgs(minCount, maxCount int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && strings.ContainsAny(args[0], ":@") {
			return usageErrorf(cmd, "expected the name of the remote first")
		}
		return exactArgs(min(max(len(args), minCount), maxCount))(cmd, args)
	}
}

func newRemoteList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List your remote registries and the shared ones", Example: "  pontoon remote list", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &adminv1.ListRemotesRequest{Project: projectFlag(cmd)}
			res, err := call(cmd.Context(), a, remoteService, remoteClient.ListRemotes, req)
			if err != nil {
				return err
			}
			res.Remotes = inProject(projectFlag(cmd), res.GetRemotes())
			return a.show(res, func(w io.Writer) { a.writeRemotes(w, res.GetRemotes()) })
		},
	}
}

func (a *app) writeRemotes(w io.Writer, all []*adminv1.Remote) {
	var rows [][]string
	var warnings []string
	for _, r := range all {
		user := r.GetUser()
		if r.GetEcr() != nil {
			user = "(ECR)"
		}
		shared := "no"
		if r.GetShared() {
			shared = "yes"
		}
		rows = append(rows, []string{
			r.GetName(),
			r.GetUrl(),
			verb.Cell(user),
			shared,
			verb.Cell(remoteLimits(r)...),
			remoteUsers(r),
			a.formatTime(r.GetChanged()),
		})
		if r.GetProblem() != "" {
			warnings = append(warnings, r.GetProblem())
		}
	}
	a.writeTable(w, "NAME\tURL\tUSER\tSHARED\tLIMITS\tUSED BY\tCHANGED", rows)
	verb.Warn(w, warnings)
}

func remoteLimits(r *adminv1.Remote) (limits []string) {
	if n := r.GetRequestsPerSecond(); n > 0 {
		limits = append(limits, fmt.Sprintf("%v requests/s", n))
	}
	if n := r.GetBytesPerSecond(); n > 0 {
		limits = append(limits, units.Bytes(n)+"/s")
	}
	return limits
}

func newRemoteCheck(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "check NAME [REPOSITORY[:TAG]]", Short: "Test the connection to a remote registry, or look up an image there",
		Long: "Log in to a remote registry, or look up an image there. The exit code is 1 on failure.\n" +
			"Docker Hub reports the remaining pulls, and does not count this check.",
		Example: "  pontoon remote check hub\n  pontoon remote check hub alpine:3", Args: remoteArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.CheckRemoteRequest{Name: args[0], Image: strings.Join(args[1:], "")}
			res, err := call(cmd.Context(), a, remoteService, remoteClient.CheckRemote, req)
			if err != nil {
				return err
			}
			if err := a.show(res, func(w io.Writer) { a.writeRemoteCheck(w, req, res) }); err != nil || res.GetProblem() == "" {
				return err
			}
			return errors.New(res.GetProblem())
		},
	}
}

func (a *app) writeRemoteCheck(w io.Writer, req *adminv1.CheckRemoteRequest, res *adminv1.CheckRemoteResponse) {
	switch {
	case res.GetDigest() != "":
		verb.Say(w, "%s has %s as %s", req.GetName(), req.GetImage(), res.GetDigest())
	case res.GetProblem() == "":
		verb.Say(w, "%s is reachable and accepts this cluster's requests", req.GetName())
	}
	if c := res.GetClientCertificate(); c != nil {
		verb.Say(w, "the client certificate %s is valid until %s", c.GetSubject(), a.formatTime(c.GetExpires()))
	}
	if res.GetPullLimit() > 0 {
		verb.Say(w, "%d of %d pulls in %s are left",
			res.GetPullsRemaining(), res.GetPullLimit(), units.Duration(int64(res.GetPullWindow().AsDuration())))
	}
}

// remotesNamed returns the remote with a full name or, if there is none, the only remote of a project that has the name. As on
// the node, a name without a project selects no project's remote for an admin of **.
func (a *app) remotesNamed(cmd *cobra.Command, all []*adminv1.Remote, name string) (found []*adminv1.Remote, err error) {
	var names []string
	for _, r := range all {
		if r.GetName() == name {
			return []*adminv1.Remote{r}, nil
		}
		if strings.HasSuffix(r.GetName(), "/"+name) {
			found, names = append(found, r), append(names, r.GetName())
		}
	}
	if len(found) == 0 {
		return nil, nil
	}
	res, err := call(cmd.Context(), a, accessService, accessClient.ListVerbs, &adminv1.ListVerbsRequest{Repositories: policy.Everything})
	if err != nil || slices.Contains(res.GetVerbs(), "administer") {
		return nil, err
	}
	if len(found) > 1 {
		return nil, usageErrorf(cmd, "several projects have a remote %s: use the full name: %s", name, strings.Join(names, ", "))
	}
	return found, nil
}

func newRemoteDelete(a *app) *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"},
		Short:   "Delete a remote registry that no cache or replication rule uses, with its password",
		Example: "  pontoon remote delete team/ghcr", Args: remoteArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := call(cmd.Context(), a, remoteService, remoteClient.ListRemotes, &adminv1.ListRemotesRequest{})
			if err != nil {
				return err
			}
			// If the remote does not exist, there is no prompt: the node rejects the deletion.
			if all.Remotes, err = a.remotesNamed(cmd, all.GetRemotes(), args[0]); err != nil {
				return err
			}
			var preview strings.Builder
			a.writeRemotes(&preview, all.GetRemotes())
			switch removable := len(all.GetRemotes()) == 1 && len(all.GetRemotes()[0].GetUsedBy()) == 0; {
			case consent.Dry && removable:
				return a.showf(all, "%swould remove this remote", &preview)
			case consent.Dry:
				return a.showf(all, "%swould remove nothing: %s is in use, or does not exist", &preview, args[0])
			case !consent.Yes && len(all.GetRemotes()) == 1:
				if err := a.confirm(cmd, preview.String()+"would remove this remote\n"); err != nil {
					return err
				}
			}
			res, err := call(cmd.Context(), a, remoteService, remoteClient.RemoveRemote, &adminv1.RemoveRemoteRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return a.showf(res, "removed remote %s", args[0])
		},
	}
	consent.Flags(cmd)
	return cmd
}

func newRemoteCreate(a *app) *cobra.Command {
	var f remoteFlags
	cmd := &cobra.Command{
		Use: "create [PROJECT/]NAME URL", Aliases: []string{"add"}, Short: "Register a remote registry and its credentials",
		Long: "Register a remote registry and its credentials. Without PROJECT/, the remote belongs to the whole cluster.\n" +
			"The password and the client key are stored encrypted and are never shown again.",
		Example: "  pontoon remote create hub docker.io --user ada --password-file token.txt\n" +
			"  pontoon remote create team/ghcr https://ghcr.io --bandwidth 50MiB\n" +
			"  pontoon remote create aws 111122223333.dkr.ecr.eu-west-1.amazonaws.com --ecr\n" +
			"  pontoon remote create plant registry.example.com --client-cert-file client.crt --client-key-file client.key",
		Args: remoteArgs(2, 2), PreRunE: nonEmptyFlags(remoteValueFlags...),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.url = args[1]
			s, err := f.settings(cmd)
			if err != nil {
				return usageErrorf(cmd, "%v", err)
			}
			res, err := call(cmd.Context(), a, remoteService, remoteClient.AddRemote, &adminv1.AddRemoteRequest{Name: args[0], Settings: s})
			if err != nil {
				return err
			}
			return a.showSavedRemote(cmd, res, "added", res.GetRemote())
		},
	}
	f.addTo(cmd)
	return cmd
}

func newRemoteUpdate(a *app) *cobra.Command {
	var f remoteFlags
	cmd := &cobra.Command{
		Use: "update NAME", Aliases: []string{"set"}, Short: "Update a remote registry, for example its password",
		Long: "Update a remote registry. " +
			"Settings that you omit do not change, but the stored password is not reused for a new URL or user,\n" +
			"nor the client key for a new URL. --ecr, --password-file and --anonymous each replace the current login.",
		Example: "  pontoon remote update hub --password-file token.txt\n  pontoon remote update hub --requests 10",
		Args:    remoteArgs(1, 1), PreRunE: nonEmptyFlags(append([]string{"url"}, remoteValueFlags...)...),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := f.settings(cmd)
			switch {
			case err != nil:
				return usageErrorf(cmd, "%v", err)
			case f.anonymous && f.user+f.passwordFile != "", f.anonymous && f.aws.ecr, f.noCA && f.caFile != "",
				f.noClientCert && f.clientCertFile+f.clientKeyFile != "", f.noRole && f.aws.role != "":
				return usageErrorf(cmd, "a flag and its opposite cannot be used together")
			case proto.Size(s) == 0:
				return usageErrorf(cmd, "nothing to update: specify at least one flag")
			}
			req := &adminv1.ChangeRemoteRequest{Name: args[0], Settings: s}
			res, err := call(cmd.Context(), a, remoteService, remoteClient.ChangeRemote, req)
			if err != nil {
				return err
			}
			return a.showSavedRemote(cmd, res, "changed", res.GetRemote())
		},
	}
	f.addTo(cmd)
	cmd.Flags().StringVar(&f.url, "url", "", "the new `URL` of the remote")
	cmd.Flags().BoolVar(&f.anonymous, "anonymous", false, "remove the stored user name and password, or the ECR login")
	cmd.Flags().BoolVar(&f.noCA, "no-ca", false, "trust only the system CA certificates")
	cmd.Flags().BoolVar(&f.noClientCert, "no-client-cert", false, "remove the client certificate and its key")
	cmd.Flags().BoolVar(&f.noRole, "no-aws-role", false, "use the AWS credentials of the nodes directly, without a role")
	return cmd
}

func (a *app) showSavedRemote(cmd *cobra.Command, res proto.Message, action string, r *adminv1.Remote) error {
	if strings.HasPrefix(r.GetUrl(), "http://") && (r.GetUser() != "" || r.GetEcr() != nil) {
		verb.Warn(cmd.ErrOrStderr(), []string{"with http://, the password is sent unencrypted"})
	}
	if e := r.GetEcr(); e != nil && e.GetRole() == "" && (r.GetShared() || strings.Contains(r.GetName(), "/")) {
		verb.Warn(cmd.ErrOrStderr(), []string{"project admins can use this remote with all ECR permissions of the nodes: " +
			"restrict them with --aws-role"})
	}
	if r.GetProblem() != "" {
		verb.Warn(cmd.ErrOrStderr(), []string{r.GetProblem()})
	}
	return a.showf(res, "%s remote %s, %s; try it with `pontoon remote check %[2]s`", action, r.GetName(), r.GetUrl())
}
