package cli

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/login"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type userClient = adminv1connect.UserServiceClient

var userService = newService(adminv1connect.NewUserServiceClient)

func newUserCreate(a *app) *cobra.Command {
	req := &adminv1.CreateUserRequest{}
	var flags credentialFlags
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a local user, and print the link with which the user chooses a password",
		Long: "Create a local user, and print a single-use link. Pass it on over a private channel. The user opens it in a browser,\n" +
			"or runs `pontoon account activate`. To give the user a role, see `pontoon project member`.",
		Example: "  pontoon user create ann --full-name 'Ann Lee' --email ann@example.com\n  pontoon user create bob --expires 7d",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			req.Name, req.LinkLifetime = strings.TrimPrefix(args[0], policy.KindUser), flags.lifetime()
			req.Password, err = flags.password(a, cmd)
			if err != nil {
				return err
			}
			res, err := call(cmd.Context(), a, userService, userClient.CreateUser, req)
			if err != nil {
				return err
			}
			return a.showLink(cmd.Context(), res, "created user "+req.GetName())
		},
	}
	cmd.Flags().StringVar(&req.FullName, "full-name", "", "the user's full `NAME`")
	cmd.Flags().StringVar(&req.Email, "email", "", "the user's email `ADDRESS`, for display only")
	flags.addTo(cmd)
	return cmd
}

// credentialFlags choose between a link and a password.
type credentialFlags struct {
	expires     time.Duration
	setPassword bool
}

func (f *credentialFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().Var(newDurationFlag(&f.expires, 0), "expires", "the link expires after this time, from 1m to 30d (default 3d)")
	cmd.Flags().BoolVar(&f.setPassword, "set-password", false,
		"instead of printing a link, ask for the password or read it from standard input; only on a node")
}

func (f *credentialFlags) lifetime() *durationpb.Duration {
	if f.expires == 0 {
		return nil
	}
	return durationpb.New(f.expires)
}

// password validates the flags, and returns the new password, or nil for a link.
func (f *credentialFlags) password(a *app, cmd *cobra.Command) (*string, error) {
	switch {
	case cmd.Flags().Changed("expires") && f.expires == 0:
		return nil, usageErrorf(cmd, "--expires: a link always expires, expected 1m to 30d")
	case !f.setPassword:
		return nil, nil
	case f.expires != 0:
		return nil, usageErrorf(cmd, "--expires is for a link, and cannot be used with --set-password")
	case a.registry.Registry != "":
		return nil, usageErrorf(cmd, "--set-password works only on a node, without --registry")
	}
	password, err := login.NewPrompter(a.in, a.raw.err).AskNewPassword()
	return &password, err
}

type linkResponse interface {
	proto.Message
	GetLink() *adminv1.IssuedLink
	GetWarnings() []string
}

// showLink prints only the link on standard output, so that it can be piped.
func (a *app) showLink(ctx context.Context, res linkResponse, done string) error {
	link, warnings := res.GetLink(), res.GetWarnings()
	if strings.HasPrefix(link.GetUrl(), "/") {
		link.Url = a.registryURL(ctx) + link.GetUrl()
		warnings = append(warnings, "http.host is not set: make sure that the link starts with an address that the user can reach")
	}
	return a.show(res, func(w io.Writer) {
		verb.Warn(a.err, warnings)
		if link == nil {
			verb.Say(w, "%s", done)
			return
		}
		verb.Say(a.err, "%s. This link works once, until %s, in a browser or with `pontoon account activate`:",
			done, a.formatTime(link.GetExpires()))
		verb.Say(w, "%s", link.GetUrl())
	})
}

// registryURL returns the URL of --registry or of the local node, or "" if it is unknown.
func (a *app) registryURL(ctx context.Context) string {
	if a.registryConn != nil {
		return a.registryConn.url
	}
	status, _ := call(ctx, a, statusService, statusClient.GetStatus, &adminv1.GetStatusRequest{}) // the link must be shown in any case
	return status.GetNode().GetRegistryUrl()
}
