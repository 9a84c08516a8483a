package gcs

import (
	"cmp"
	"context"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google/externalaccount"
	"golang.org/x/oauth2/jwt"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

const (
	scope           = "https://www.googleapis.com/auth/cloud-platform"
	defaultTokenURL = "https://oauth2.googleapis.com/token" //nolint:gosec // a URL
	defaultIAM      = "https://iamcredentials.googleapis.com"
	// defaultMetadataHost is the metadata server of Compute Engine, GKE and Cloud Run.
	defaultMetadataHost = "169.254.169.254"
	// maxCredentials limits a credentials file, in bytes.
	maxCredentials = 1 << 20
)

// credentialsFile is a service account key (https://google.aip.dev/auth/4112), a configuration of workload identity
// federation (https://google.aip.dev/auth/4117) or gcloud's user credentials.
type credentialsFile struct {
	Type string `json:"type"`

	ClientEmail  string `json:"client_email"`
	PrivateKeyID string `json:"private_key_id"`
	PrivateKey   string `json:"private_key"`
	TokenURI     string `json:"token_uri"`

	Audience         string                            `json:"audience"`
	SubjectTokenType string                            `json:"subject_token_type"`
	TokenURL         string                            `json:"token_url"`
	ImpersonationURL string                            `json:"service_account_impersonation_url"`
	Source           *externalaccount.CredentialSource `json:"credential_source"`
	UserProject      string                            `json:"workforce_pool_user_project"`

	ClientID     string `json:"client_id"`
	ClientSecret string `json:"client_secret"`
	RefreshToken string `json:"refresh_token"`
}

// loadIdentity returns the first identity that is configured. It makes no request.
func loadIdentity(c Config) (*identity, error) {
	const variable = "GOOGLE_APPLICATION_CREDENTIALS"
	setting, text := "credentials", io.Reader(strings.NewReader(c.Credentials))
	if c.Credentials == "" {
		file, host := cmp.Or(c.KeyFile, os.Getenv(variable)), os.Getenv("GCE_METADATA_HOST")
		switch {
		case file == "" && host == "" && c.isEmulator():
			return &identity{}, nil
		case file == "" && c.isEmulator():
			return metadataIdentity(host, c.endpoint()), nil
		case file == "":
			return metadataIdentity(cmp.Or(host, defaultMetadataHost), defaultIAM), nil
		}
		setting = "keyfile"
		if c.KeyFile == "" {
			setting = variable
		}
		if strings.ContainsAny(file, "{\n") || len(file) > 1024 { // an error must not quote a key
			return nil, fmt.Errorf("%s: must be the path of a file, not its content: put the content into credentials", setting)
		}
		f, err := os.Open(file) //nolint:gosec // the operator names the file
		if err != nil {
			return nil, fmt.Errorf("%s: %w", setting, err)
		}
		defer func() { _ = f.Close() }() // read-only
		setting, text = setting+" "+file, f
	}
	id, err := parseIdentity(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	id.source = setting
	return id, nil
}

func parseIdentity(in io.Reader) (*identity, error) {
	// PowerShell's > writes UTF-16.
	text, err := io.ReadAll(transform.NewReader(io.LimitReader(in, maxCredentials), unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return nil, err
	}
	var f credentialsFile
	if json.Unmarshal(text, &f) != nil { // the decoder's error may quote the key
		return nil, errors.New("is not the JSON of Google credentials: use the key as it was downloaded, not P12, PEM or base64")
	}
	switch f.Type {
	case "service_account":
		return f.keyIdentity()
	case "external_account":
		return f.federatedIdentity()
	case "authorized_user":
		config := oauth2.Config{ClientID: f.ClientID, ClientSecret: f.ClientSecret,
			Endpoint: oauth2.Endpoint{TokenURL: cmp.Or(f.TokenURI, defaultTokenURL), AuthStyle: oauth2.AuthStyleInParams}}
		return newIdentity(func(ctx context.Context) (*oauth2.Token, error) {
			return config.TokenSource(ctx, &oauth2.Token{RefreshToken: f.RefreshToken}).Token()
		}), nil
	}
	return nil, fmt.Errorf("type %.40q: must be service_account, external_account or authorized_user", f.Type)
}

func (f credentialsFile) keyIdentity() (*identity, error) {
	if f.ClientEmail == "" {
		return nil, errors.New("client_email is missing")
	}
	// A key in single quotes in YAML keeps its \n escapes.
	block, _ := pem.Decode(pemfile.Normalize([]byte(strings.ReplaceAll(f.PrivateKey, `\n`, "\n"))))
	if block == nil {
		return nil, errors.New("private_key is missing or is not in PEM format")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		parsed, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	}
	key, ok := parsed.(*rsa.PrivateKey)
	if err != nil || !ok {
		return nil, errors.New("private_key is damaged or is not an RSA key")
	}
	config := jwt.Config{
		Email: f.ClientEmail, PrivateKey: pem.EncodeToMemory(block), PrivateKeyID: f.PrivateKeyID,
		Scopes: []string{scope}, TokenURL: cmp.Or(f.TokenURI, defaultTokenURL),
	}
	id := newIdentity(func(ctx context.Context) (*oauth2.Token, error) { return config.TokenSource(ctx).Token() })
	id.key, id.email = key, f.ClientEmail
	return id, nil
}

func (f credentialsFile) federatedIdentity() (*identity, error) {
	config := externalaccount.Config{
		Audience:                       f.Audience,
		SubjectTokenType:               f.SubjectTokenType,
		TokenURL:                       f.TokenURL,
		ServiceAccountImpersonationURL: f.ImpersonationURL,
		CredentialSource:               f.Source,
		WorkforcePoolUserProject:       f.UserProject,
		ClientID:                       f.ClientID,
		ClientSecret:                   f.ClientSecret,
		Scopes:                         []string{scope},
	}
	if _, err := externalaccount.NewTokenSource(context.Background(), config); err != nil {
		return nil, err
	}
	id := newIdentity(func(ctx context.Context) (*oauth2.Token, error) {
		source, err := externalaccount.NewTokenSource(ctx, config) // a source keeps its context, so each fetch has its own
		if err != nil {
			return nil, err
		}
		return source.Token()
	})
	if account, ok := strings.CutSuffix(f.ImpersonationURL, ":generateAccessToken"); ok {
		id.iam, _, _ = strings.Cut(account, "/v1/")
		id.email = strings.ReplaceAll(path.Base(account), "%40", "@")
	}
	return id, nil
}

// metadataIdentity returns the identity that the metadata server at host provides. See
// https://cloud.google.com/compute/docs/access/authenticate-workloads#applications.
func metadataIdentity(host, iam string) *identity {
	id := newIdentity(func(ctx context.Context) (*oauth2.Token, error) {
		body, err := readMetadata(ctx, host, "token")
		if err != nil {
			return nil, err
		}
		var token oauth2.Token
		if json.Unmarshal(body, &token) != nil {
			return nil, errors.New("the response is not a token")
		}
		token.Expiry = time.Now().Add(time.Duration(token.ExpiresIn) * time.Second)
		return &token, nil
	})
	id.source, id.metadataHost, id.iam = "the metadata server", host, iam
	return id
}

// readMetadata reads an entry of the default service account, with the client that ctx holds for package oauth2.
func readMetadata(ctx context.Context, host, entry string) ([]byte, error) {
	address := "http://" + host + "/computeMetadata/v1/instance/service-accounts/default/" + entry
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Metadata-Flavor", "Google")
	resp, err := oauth2.NewClient(ctx, nil).Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }() // read-only
	return io.ReadAll(io.LimitReader(resp.Body, maxMetadata))
}
