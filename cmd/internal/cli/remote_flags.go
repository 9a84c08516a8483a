package cli

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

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
var remoteValueFlags = []string{
	"user",
	"password-file",
	"ca-file",
	"bandwidth",
	"client-cert-file",
	"client-key-file",
	"aws-region",
	"aws-role",
	"aws-external-id",
}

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
	set.StringVar(&f.clientCertFile, "client-cert-file", "",
		"upload the TLS client certificate in this PEM `FILE`, which may also contain the key")
	set.StringVar(&f.clientKeyFile, "client-key-file", "",
		"upload the client certificate's key from this PEM `FILE`, or - for standard input")
	f.aws.addTo(cmd, "each node")
	set.Float64Var(&f.requests, "requests", 0, "maximum requests per second for the whole cluster; 0 means no limit")
	set.StringVar(&f.bandwidth, "bandwidth", "",
		"maximum transfer `RATE` for the whole cluster, such as 50MiB/s or 100Mbit/s; 0 means no limit")
	set.BoolVar(&f.shared, "shared", false, "let the admins of all projects pull with this remote's credentials")
}

// settings returns the settings for the flags that were given. All other fields are nil.
func (f *remoteFlags) settings(cmd *cobra.Command) (s *adminv1.RemoteSettings, err error) {
	given := cmd.Flags().Changed
	s = &adminv1.RemoteSettings{
		Url:               pointerIf(f.url != "", f.url),
		User:              pointerIf(given("user") || f.anonymous, f.user),
		Password:          pointerIf(f.anonymous, ""),
		Ca:                pointerIf(f.noCA, ""),
		RequestsPerSecond: pointerIf(given("requests"), f.requests),
		Shared:            pointerIf(given("shared"), f.shared),
		Ecr:               pointerIf(given("ecr"), f.aws.ecr),
		AwsRegion:         pointerIf(given("aws-region"), f.aws.region),
		AwsRole:           pointerIf(given("aws-role") || f.noRole, f.aws.role),
		AwsExternalId:     pointerIf(given("aws-external-id"), f.aws.externalID),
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
		content    objectfile.Content
		into       **string
	}{
		{"--password-file", f.passwordFile, objectfile.PlainText, &s.Password},
		{"--ca-file", f.caFile, objectfile.CACertificates, &s.Ca},
		{"--client-cert-file", f.clientCertFile, objectfile.PEM, &s.ClientCertificate},
		{"--client-key-file", f.clientKeyFile, objectfile.PEM, &s.ClientKey},
	} {
		switch {
		case file.path == "":
			continue
		case file.path == "-" && stdinFlag != "":
			return nil, fmt.Errorf("%s and %s cannot both read standard input", stdinFlag, file.flag)
		case file.path == "-":
			stdinFlag = file.flag
		}
		if *file.into, err = readRemoteFile(cmd.InOrStdin(), file.flag, file.path, file.content); err != nil {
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
func readRemoteFile(in io.Reader, flag, path string, content objectfile.Content) (*string, error) {
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", flag, errors.Unwrap(err))
		}
		defer f.Close()
		in = f
	}
	text, err := objectfile.ReadText(in, content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return &text, nil
}
