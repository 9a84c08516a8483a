package s3

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
)

// This package's errors appear in logs and health checks. The types below remove credentials from error text that the
// server or the SDK produces.

const (
	// redactLimit is how many bytes of an error response are searched.
	redactLimit = 64 << 10
	// minRedactedLength prevents a short access key such as "Key" from corrupting the surrounding XML.
	minRedactedLength = 12
)

// authorizationPattern extracts the access key and signature from an Authorization header. The access key is redacted
// too, because it is the secret key if the operator swapped the two.
var authorizationPattern = regexp.MustCompile(`Credential=(\S+)/\d{8}/.*Signature=(\w+)`)

// redactingClient removes a request's credentials from error responses that quote them.
type redactingClient struct{ *http.Client }

// Do implements s3.HTTPClient.
func (c redactingClient) Do(r *http.Request) (*http.Response, error) {
	res, err := c.Client.Do(r)
	if err != nil || res.StatusCode < http.StatusMultipleChoices {
		return res, err
	}
	sent := []string{r.Header.Get("X-Amz-Security-Token")}
	if found := authorizationPattern.FindStringSubmatch(r.Header.Get("Authorization")); found != nil {
		sent = append(sent, found[1:]...)
	}
	head, _ := io.ReadAll(io.LimitReader(res.Body, redactLimit)) // the next read of the body returns the error again
	for _, secret := range sent {
		if len(secret) >= minRedactedLength {
			for _, form := range []string{secret, url.QueryEscape(secret)} {
				head = bytes.ReplaceAll(head, []byte(form), []byte("[redacted]"))
			}
		}
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(head), res.Body), res.Body}
	return res, nil
}

// redactingProvider wraps the SDK's credential chain and replaces the error that quotes the output of a
// credential_process.
type redactingProvider struct{ aws.CredentialsProvider }

// Retrieve implements aws.CredentialsProvider.
func (p redactingProvider) Retrieve(ctx context.Context) (aws.Credentials, error) {
	keys, err := p.CredentialsProvider.Retrieve(ctx)
	if errors.As(err, new(*processcreds.ProviderError)) && strings.Contains(err.Error(), "process output:") {
		err = errors.New("credential_process printed something other than the JSON of credentials")
	}
	return keys, err
}
