package ecr

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/ecr"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/blobs/remote"
)

const (
	// sessionName identifies the assumed role's session in CloudTrail.
	sessionName = "pontoon"
	// maxMessage limits how many characters of a message from AWS an error quotes.
	maxMessage = 600
	// minSecret is the length below which a credential is not redacted, because it would match ordinary words.
	minSecret = 8
)

// fetch requests a token. It loads the credential chain each time, so that it finds rotated credential files.
func (c Config) fetch(ctx context.Context, timeout time.Duration) (token, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// Calls are hours apart, so connections are not kept.
	client := awshttp.NewBuildableClient().WithTransportOptions(outbound.Configure, func(t *http.Transport) { t.DisableKeepAlives = true })
	shared, err := config.LoadDefaultConfig(ctx,
		config.WithRegion(c.Region), config.WithHTTPClient(client), config.WithLogger(logging.Nop{}))
	if err != nil {
		return token{}, explain("read the AWS configuration", remote.ErrDenied, err, aws.Credentials{})
	}
	keys, err := shared.Credentials.Retrieve(ctx)
	if err != nil {
		return token{}, explain("find AWS credentials in the environment, the shared files, or the role of the pod or instance",
			remote.ErrDenied, err, keys)
	}
	_, fips := parseHost(c.URL)
	if c.Role != "" {
		shared.Credentials = credentials.StaticCredentialsProvider{Value: keys}
		assumed, err := c.assumeRole(ctx, shared, fips)
		if err != nil {
			return token{}, explain("assume the role "+c.Role, remote.ErrUnavailable, err, keys)
		}
		keys = assumed
	}
	shared.Credentials = credentials.StaticCredentialsProvider{Value: keys}
	t, err := authorizationToken(ctx, shared, fips)
	if err != nil {
		return token{}, explain("get an ECR token in "+c.Region, remote.ErrUnavailable, err, keys)
	}
	return t, nil
}

func (c Config) assumeRole(ctx context.Context, shared aws.Config, fips bool) (aws.Credentials, error) {
	client := sts.NewFromConfig(shared, func(o *sts.Options) {
		if fips && o.BaseEndpoint == nil { // the SDK rejects FIPS with a custom endpoint
			o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateEnabled
		}
	})
	return stscreds.NewAssumeRoleProvider(client, c.Role, func(o *stscreds.AssumeRoleOptions) {
		o.RoleSessionName, o.Duration = sessionName, time.Hour // every role allows an hour
		if c.ExternalID != "" {
			o.ExternalID = &c.ExternalID
		}
	}).Retrieve(ctx)
}

func authorizationToken(ctx context.Context, shared aws.Config, fips bool) (token, error) {
	out, err := ecr.NewFromConfig(shared, func(o *ecr.Options) {
		if fips && o.BaseEndpoint == nil {
			o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateEnabled
		}
	}).GetAuthorizationToken(ctx, &ecr.GetAuthorizationTokenInput{})
	if err != nil {
		return token{}, err
	}
	for _, data := range out.AuthorizationData {
		decoded, err := base64.StdEncoding.DecodeString(aws.ToString(data.AuthorizationToken))
		user, password, _ := strings.Cut(string(decoded), ":")
		if err == nil && password != "" && len(decoded) <= remote.MaxToken && data.ExpiresAt != nil {
			return token{remote.Login{User: user, Password: password}, *data.ExpiresAt}, nil
		}
	}
	return token{}, errors.New("the response has no valid token")
}

// explain converts an error of the SDK to a *remote.Error with AWS's message and without the keys. kind applies if AWS
// did not respond with an error.
func explain(action string, kind, err error, keys aws.Credentials) error {
	text := err.Error()
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		kind, text = remote.ErrDenied, api.ErrorCode()+": "+api.ErrorMessage()
		if retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err).Bool() {
			kind = remote.ErrUnavailable
		}
	} else if errors.Is(err, context.DeadlineExceeded) {
		kind = remote.ErrUnavailable
	}
	if errors.As(err, new(*processcreds.ProviderError)) && strings.Contains(text, "process output:") { // the output may be a secret
		text = "credential_process printed something other than the JSON of credentials"
	}
	for _, secret := range []string{keys.SessionToken, keys.SecretAccessKey, keys.AccessKeyID} {
		if len(secret) >= minSecret {
			text = strings.ReplaceAll(text, secret, "[redacted]")
		}
	}
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
	return &remote.Error{Kind: kind, Message: fmt.Sprintf("%s: %.*s", action, maxMessage, text)}
}
