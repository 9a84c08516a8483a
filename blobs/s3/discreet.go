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

// Errors of this package reach logs, health checks and operators. This file keeps credentials out of those that others word.

const (
	// refusalBound is how much of a refusal's body is searched, in bytes.
	refusalBound = 64 << 10
	// shortestHidden keeps an access key such as "Key" from spoiling the XML around it.
	shortestHidden = 12
)

// signedBy finds the access key and the signature in Authorization. The former is the secret key where the two were swapped.
var signedBy = regexp.MustCompile(`Credential=(\S+)/\d{8}/.*Signature=(\w+)`)

// discreetClient takes a request's credentials out of a refusal that quotes them.
type discreetClient struct{ *http.Client }

// Do implements s3.HTTPClient.
func (c discreetClient) Do(r *http.Request) (*http.Response, error) {
	res, err := c.Client.Do(r)
	if err != nil || res.StatusCode < http.StatusMultipleChoices {
		return res, err
	}
	sent := []string{r.Header.Get("X-Amz-Security-Token")}
	if found := signedBy.FindStringSubmatch(r.Header.Get("Authorization")); found != nil {
		sent = append(sent, found[1:]...)
	}
	head, _ := io.ReadAll(io.LimitReader(res.Body, refusalBound)) // the body repeats its error to the next reader
	for _, secret := range sent {
		if len(secret) >= shortestHidden {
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

// discreetChain is the SDK's chain of credentials without its error that quotes all that a credential_process printed.
type discreetChain struct{ aws.CredentialsProvider }

// Retrieve implements aws.CredentialsProvider.
func (c discreetChain) Retrieve(ctx context.Context) (aws.Credentials, error) {
	keys, err := c.CredentialsProvider.Retrieve(ctx)
	if errors.As(err, new(*processcreds.ProviderError)) && strings.Contains(err.Error(), "process output:") {
		err = errors.New("credential_process printed something other than the JSON of credentials")
	}
	return keys, err
}
