package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxRemoteFileSize is the maximum size of a password or certificate file, in bytes.
const maxRemoteFileSize = 16 << 10

// remoteFlags holds the flags of `remote create` and `remote update`.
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

// settings returns the settings for the flags that were given. All other fields are nil.
func (f *remoteFlags) settings(cmd *cobra.Command) (s *adminv1.RemoteSettings, err error) {
	given := cmd.Flags().Changed
	s = &adminv1.RemoteSettings{
		Url: pointerIf(f.url != "", f.url), User: pointerIf(given("user") || f.anonymous, f.user), Password: pointerIf(f.anonymous, ""), Ca: pointerIf(f.noCA, ""),
		RequestsPerSecond: pointerIf(given("requests"), f.requests), Shared: pointerIf(given("shared"), f.shared),
	}
	if given("bandwidth") {
		n, err := parseBandwidth(cmd.ErrOrStderr(), f.bandwidth)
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

// readRemoteFile reads a password or certificate file, or standard input for "-". Its errors omit the path, because the
// user may have passed the password instead by mistake.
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
