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
	clientCertFile, clientKeyFile              string
	noClientCert, noRole                       bool
	aws                                        ecrFlags
}

// remoteValueFlags lists the flags of both commands that must not be empty.
var remoteValueFlags = []string{"user", "password-file", "ca-file", "bandwidth", "client-cert-file", "client-key-file", "aws-region", "aws-role", "aws-external-id"}

// ecrFlags holds the flags for a login to Amazon ECR.
type ecrFlags struct {
	ecr                      bool
	region, role, externalID string
}

// addTo adds the flags. owner says whose AWS credentials are used.
func (f *ecrFlags) addTo(cmd *cobra.Command, owner string) {
	set := cmd.Flags()
	set.BoolVar(&f.ecr, "ecr", false, "log in to Amazon ECR with the AWS credentials of "+owner+", and renew the login automatically")
	set.StringVar(&f.region, "aws-region", "", "the `REGION` for --ecr (default: the region in the registry's host name)")
	set.StringVar(&f.role, "aws-role", "", "assume the IAM role with this `ARN` for --ecr")
	set.StringVar(&f.externalID, "aws-external-id", "", "the external `ID` that the role requires")
}

func (f *remoteFlags) addTo(cmd *cobra.Command) {
	set := cmd.Flags()
	set.StringVar(&f.user, "user", "", "log in as this `USER`")
	set.StringVar(&f.passwordFile, "password-file", "", "read the password or token from this `FILE`, or - for standard input")
	set.StringVar(&f.caFile, "ca-file", "", "also trust the CA certificates in this PEM `FILE`")
	set.StringVar(&f.clientCertFile, "client-cert-file", "", "upload the TLS client certificate in this PEM `FILE`, which may also contain the key")
	set.StringVar(&f.clientKeyFile, "client-key-file", "", "upload the client certificate's key from this PEM `FILE`, or - for standard input")
	f.aws.addTo(cmd, "each node")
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
		Ecr: pointerIf(given("ecr"), f.aws.ecr), AwsRegion: pointerIf(given("aws-region"), f.aws.region),
		AwsRole: pointerIf(given("aws-role") || f.noRole, f.aws.role), AwsExternalId: pointerIf(given("aws-external-id"), f.aws.externalID),
		ClientCertificate: pointerIf(f.noClientCert, ""),
	}
	if given("bandwidth") {
		n, err := parseBandwidth(cmd.ErrOrStderr(), f.bandwidth)
		if err != nil {
			return nil, err
		}
		s.BytesPerSecond = &n
	}
	stdinFlag := ""
	for _, file := range []struct {
		flag, path string
		into       **string
	}{
		{"--password-file", f.passwordFile, &s.Password}, {"--ca-file", f.caFile, &s.Ca},
		{"--client-cert-file", f.clientCertFile, &s.ClientCertificate}, {"--client-key-file", f.clientKeyFile, &s.ClientKey},
	} {
		switch {
		case file.path == "":
			continue
		case file.path == "-" && stdinFlag != "":
			return nil, fmt.Errorf("%s and %s cannot both read standard input", stdinFlag, file.flag)
		case file.path == "-":
			stdinFlag = file.flag
		}
		if *file.into, err = readRemoteFile(cmd.InOrStdin(), file.flag, file.path); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func pointerIf[T any](given bool, value T) *T {
	if !given {
		return nil
	}
	return &value
}

// readRemoteFile reads a password, certificate or key file, or standard input for "-". Its errors omit the path, because
// the user may have passed the password instead by mistake.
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
	isPEM := flag != "--password-file"
	isDER := len(body) > 1 && body[0] == 0x30 && (body[1] >= 0x80 || bytes.Contains(body[:min(len(body), 5)], []byte{0x02, 0x01}))
	if isPEM && len(body) <= maxRemoteFileSize && bytes.Contains(pemfile.Normalize(body), []byte("-----BEGIN ")) {
		body, isDER = pemfile.Normalize(body), false
	}
	text := strings.TrimSpace(string(body))
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", flag, err)
	case text == "":
		return nil, fmt.Errorf("%s: the file is empty", flag)
	case flag == "--ca-file" && isDER:
		return nil, errors.New("--ca-file: got DER, expected PEM: convert it with `openssl x509 -inform der -in FILE`")
	case isPEM && isDER:
		return nil, fmt.Errorf("%s: got DER or PKCS #12, expected PEM: convert a certificate with `openssl x509 -inform der -in FILE`, "+
			"a key with `openssl pkey -inform der -in FILE`, or a .p12 or .pfx file with `openssl pkcs12 -nodes -in FILE`", flag)
	case len(body) > maxRemoteFileSize, !utf8.Valid(body), strings.ContainsAny(text, "\x00\ufffd"):
		return nil, fmt.Errorf("%s: expected a file of at most %d bytes of text: save it as UTF-8", flag, maxRemoteFileSize)
	}
	return &text, nil
}
