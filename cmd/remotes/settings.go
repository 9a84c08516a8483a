package remotes

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxFile bounds a file with a password or certificates, in bytes.
const maxRemoteFileSize = 16 << 10

// flags are those of add and set.
type remoteFlags struct {
	url, user, passwordFile, caFile, bandwidth string
	requests                                   float64
	shared, anonymous, noCA                    bool
}

func (f *remoteFlags) addTo(cmd *cobra.Command) {
	set := cmd.Flags()
	set.StringVar(&f.user, "user", "", "log in as this `USER`")
	set.StringVar(&f.passwordFile, "password-file", "", "read the password or token from this `FILE`, or - for standard input")
	set.StringVar(&f.caFile, "ca-file", "", "also trust the CA certificates in this PEM `FILE`")
	set.Float64Var(&f.requests, "requests", 0, "maximum requests per second for the whole cluster; 0 means no limit")
	set.StringVar(&f.bandwidth, "bandwidth", "", "maximum transfer `RATE` for the whole cluster, such as 50MiB/s or 100Mbit/s; 0 means no limit")
	set.BoolVar(&f.shared, "shared", false, "let the admins of all projects pull with this remote's credentials")
}

// settings has what was given, and nothing else.
func (f *remoteFlags) settings(cmd *cobra.Command) (s *adminv1.RemoteSettings, err error) {
	given := cmd.Flags().Changed
	s = &adminv1.RemoteSettings{
		Url: pointerIf(f.url != "", f.url), User: pointerIf(given("user") || f.anonymous, f.user), Password: pointerIf(f.anonymous, ""), Ca: pointerIf(f.noCA, ""),
		RequestsPerSecond: pointerIf(given("requests"), f.requests), Shared: pointerIf(given("shared"), f.shared),
	}
	if given("bandwidth") {
		n, err := verb.ParseBandwidth(cmd.ErrOrStderr(), f.bandwidth)
		if err != nil {
			return nil, err
		}
		s.BytesPerSecond = &n
	}
	if given("password-file") {
		s.Password, err = readRemoteFile(cmd.InOrStdin(), "--password-file", f.passwordFile)
	}
	if given("ca-file") && err == nil {
		s.Ca, err = readRemoteFile(cmd.InOrStdin(), "--ca-file", f.caFile)
	}
	return s, err
}

func pointerIf[T any](given bool, value T) *T {
	if !given {
		return nil
	}
	return &value
}

// textOf does not repeat the name of the file, which by a slip may be the password.
func readRemoteFile(in io.Reader, flag, path string) (*string, error) {
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", flag, errors.Unwrap(err))
		}
		defer f.Close()
		in = f
	}
	body, err := io.ReadAll(io.LimitReader(yamlfile.UTF8(in), maxRemoteFileSize+1))
	if flag == "--ca-file" && len(body) <= maxRemoteFileSize && bytes.Contains(pemfile.Normalize(body), []byte("-----BEGIN ")) {
		body = pemfile.Normalize(body)
	}
	text := strings.TrimSpace(string(body))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", flag, err)
	case text == "":
		return nil, fmt.Errorf("%s: the file is empty", flag)
	case flag == "--ca-file" && bytes.HasPrefix(body, []byte{0x30, 0x82}):
		return nil, errors.New("--ca-file: got DER, expected PEM: convert it with `openssl x509 -inform der -in FILE`")
	case len(body) > maxRemoteFileSize, !utf8.Valid(body), strings.ContainsAny(text, "\x00\ufffd"):
		return nil, fmt.Errorf("%s: expected a file of at most %d bytes of text: save it as UTF-8", flag, maxRemoteFileSize)
	}
	return &text, nil
}

func (p Program) newRemoteCreate() *cobra.Command {
	var f remoteFlags
	cmd := &cobra.Command{
		Use: "create [PROJECT/]NAME URL", Aliases: []string{"add"}, Short: "Register a remote registry and its credentials",
		Long: "Register a remote registry and its credentials. Without PROJECT/, the remote belongs to the whole cluster.\n" +
			"The password is stored encrypted and is never shown again.",
		Example: "  pontoon remote create hub docker.io --user ada --password-file token.txt\n  pontoon remote create team/ghcr https://ghcr.io --bandwidth 50MiB",
		Args:    p.remoteArgs(2, 2), PreRunE: p.Filled("user", "password-file", "ca-file", "bandwidth"),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.url = args[1]
			s, err := f.settings(cmd)
			if err != nil {
				return p.Usage(cmd, "%v", err)
			}
			res, err := call(cmd, p, (*Client).AddRemote, &adminv1.AddRemoteRequest{Name: args[0], Settings: s})
			if err != nil {
				return err
			}
			return p.showSavedRemote(cmd, res, "added", res.GetRemote())
		},
	}
	f.addTo(cmd)
	return cmd
}

func (p Program) newRemoteUpdate() *cobra.Command {
	var f remoteFlags
	cmd := &cobra.Command{
		Use: "update NAME", Aliases: []string{"set"}, Short: "Update a remote registry, for example its password",
		Long:    "Update a remote registry. Settings that you omit do not change, but the stored password is not reused for a new URL or user.",
		Example: "  pontoon remote update hub --password-file token.txt\n  pontoon remote update hub --requests 10",
		Args:    p.remoteArgs(1, 1), PreRunE: p.Filled("url", "user", "password-file", "ca-file", "bandwidth"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := f.settings(cmd)
			switch {
			case err != nil:
				return p.Usage(cmd, "%v", err)
			case f.anonymous && f.user+f.passwordFile != "", f.noCA && f.caFile != "":
				return p.Usage(cmd, "a flag and its opposite cannot be used together")
			case proto.Size(s) == 0:
				return p.Usage(cmd, "nothing to update: specify at least one flag")
			}
			res, err := call(cmd, p, (*Client).ChangeRemote, &adminv1.ChangeRemoteRequest{Name: args[0], Settings: s})
			if err != nil {
				return err
			}
			return p.showSavedRemote(cmd, res, "changed", res.GetRemote())
		},
	}
	f.addTo(cmd)
	cmd.Flags().StringVar(&f.url, "url", "", "the new `URL` of the remote")
	cmd.Flags().BoolVar(&f.anonymous, "anonymous", false, "remove the stored user name and password")
	cmd.Flags().BoolVar(&f.noCA, "no-ca", false, "trust only the system CA certificates")
	return cmd
}

func (p Program) showSavedRemote(cmd *cobra.Command, res proto.Message, did string, r *adminv1.Remote) error {
	if strings.HasPrefix(r.GetUrl(), "http://") && r.GetUser() != "" {
		verb.Warn(cmd.ErrOrStderr(), []string{"with http://, the password is sent unencrypted"})
	}
	if r.GetProblem() != "" {
		verb.Warn(cmd.ErrOrStderr(), []string{r.GetProblem()})
	}
	return p.say(res, "%s remote %s, %s; try it with `pontoon remote check %[2]s`", did, r.GetName(), r.GetUrl())
}
