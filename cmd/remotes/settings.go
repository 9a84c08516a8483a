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
const maxFile = 16 << 10

// flags are those of add and set.
type flags struct {
	url, user, passwordFile, caFile, bandwidth string
	requests                                   float64
	shared, anonymous, noCA                    bool
}

func (f *flags) give(cmd *cobra.Command) {
	set := cmd.Flags()
	set.StringVar(&f.user, "user", "", "log in as this `USER`")
	set.StringVar(&f.passwordFile, "password-file", "", "with the password or token in this `FILE`; - is the standard input")
	set.StringVar(&f.caFile, "ca-file", "", "also trust the authorities in this `FILE`, as PEM")
	set.Float64Var(&f.requests, "requests", 0, "requests a second, of all nodes together; 0 is no limit")
	set.StringVar(&f.bandwidth, "bandwidth", "", "`RATE` such as 50MiB/s or 100Mbit/s, of all nodes together; 0 is no limit")
	set.BoolVar(&f.shared, "shared", false, "let the admins of all projects pull with this remote's login")
}

// settings has what was given, and nothing else.
func (f *flags) settings(cmd *cobra.Command) (s *adminv1.RemoteSettings, err error) {
	given := cmd.Flags().Changed
	s = &adminv1.RemoteSettings{
		Url: where(f.url != "", f.url), User: where(given("user") || f.anonymous, f.user), Password: where(f.anonymous, ""), Ca: where(f.noCA, ""),
		RequestsPerSecond: where(given("requests"), f.requests), Shared: where(given("shared"), f.shared),
	}
	if given("bandwidth") {
		n, err := verb.ParseBandwidth(cmd.ErrOrStderr(), f.bandwidth)
		if err != nil {
			return nil, err
		}
		s.BytesPerSecond = &n
	}
	if given("password-file") {
		s.Password, err = textOf(cmd.InOrStdin(), "--password-file", f.passwordFile)
	}
	if given("ca-file") && err == nil {
		s.Ca, err = textOf(cmd.InOrStdin(), "--ca-file", f.caFile)
	}
	return s, err
}

func where[T any](given bool, value T) *T {
	if !given {
		return nil
	}
	return &value
}

// textOf does not repeat the name of the file, which by a slip may be the password.
func textOf(in io.Reader, flag, path string) (*string, error) {
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", flag, errors.Unwrap(err))
		}
		defer f.Close()
		in = f
	}
	body, err := io.ReadAll(io.LimitReader(yamlfile.UTF8(in), maxFile+1))
	if flag == "--ca-file" && len(body) <= maxFile && bytes.Contains(pemfile.Normalize(body), []byte("-----BEGIN ")) {
		body = pemfile.Normalize(body)
	}
	text := strings.TrimSpace(string(body))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", flag, err)
	case text == "":
		return nil, fmt.Errorf("%s: the file is empty", flag)
	case flag == "--ca-file" && bytes.HasPrefix(body, []byte{0x30, 0x82}):
		return nil, errors.New("--ca-file: got DER, expected PEM: `openssl x509 -inform der -in FILE` prints that")
	case len(body) > maxFile, !utf8.Valid(body), strings.ContainsAny(text, "\x00\ufffd"):
		return nil, fmt.Errorf("%s: expected a file of at most %d bytes of text: save it as UTF-8", flag, maxFile)
	}
	return &text, nil
}

func (p Program) add() *cobra.Command {
	var f flags
	cmd := &cobra.Command{
		Use: "create [PROJECT/]NAME URL", Aliases: []string{"add"}, Short: "Name another registry, and the login there",
		Long: "Name another registry, and the login there. Without PROJECT/ it is the cluster's.\n" +
			"The password is kept sealed, and never shown again.",
		Example: "  pontoon remote create hub docker.io --user ada --password-file token.txt\n  pontoon remote create team/ghcr https://ghcr.io --bandwidth 50MiB",
		Args:    p.named(2, 2), PreRunE: p.Filled("user", "password-file", "ca-file", "bandwidth"),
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
			return p.done(cmd, res, "added", res.GetRemote())
		},
	}
	f.give(cmd)
	return cmd
}

func (p Program) set() *cobra.Command {
	var f flags
	cmd := &cobra.Command{
		Use: "update NAME", Aliases: []string{"set"}, Short: "Change what is given of a remote, such as its password",
		Long:    "Change what is given of a remote, such as its password. The password does not go along to another URL or user.",
		Example: "  pontoon remote update hub --password-file token.txt\n  pontoon remote update hub --requests 10",
		Args:    p.named(1, 1), PreRunE: p.Filled("url", "user", "password-file", "ca-file", "bandwidth"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := f.settings(cmd)
			switch {
			case err != nil:
				return p.Usage(cmd, "%v", err)
			case f.anonymous && f.user+f.passwordFile != "", f.noCA && f.caFile != "":
				return p.Usage(cmd, "got a flag and its opposite, expected one of them")
			case proto.Size(s) == 0:
				return p.Usage(cmd, "expected a flag that says what to change")
			}
			res, err := call(cmd, p, (*Client).ChangeRemote, &adminv1.ChangeRemoteRequest{Name: args[0], Settings: s})
			if err != nil {
				return err
			}
			return p.done(cmd, res, "changed", res.GetRemote())
		},
	}
	f.give(cmd)
	cmd.Flags().StringVar(&f.url, "url", "", "another `URL`")
	cmd.Flags().BoolVar(&f.anonymous, "anonymous", false, "forget user and password")
	cmd.Flags().BoolVar(&f.noCA, "no-ca", false, "trust only the system's authorities")
	return cmd
}

func (p Program) done(cmd *cobra.Command, res proto.Message, did string, r *adminv1.Remote) error {
	if strings.HasPrefix(r.GetUrl(), "http://") && r.GetUser() != "" {
		verb.Warn(cmd.ErrOrStderr(), []string{"over http:// the password travels in the clear"})
	}
	if r.GetProblem() != "" {
		verb.Warn(cmd.ErrOrStderr(), []string{r.GetProblem()})
	}
	return p.say(res, "%s remote %s, %s; try it with `pontoon remote check %[2]s`", did, r.GetName(), r.GetUrl())
}
