package pod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

const (
	// maxReviews limits the concurrent requests to the API server, because any client can send a token.
	maxReviews = 8
	// reviewTimeout limits a review, including the wait for its turn.
	reviewTimeout = 10 * time.Second
)

// ErrInvalidToken is wrapped by the error for a token that Kubernetes does not accept.
var ErrInvalidToken = errors.New("the service account token is not valid")

// TokenReviewer verifies service account tokens with the TokenReview API of the pod's own Kubernetes cluster. Unlike OIDC, that
// needs no configuration, and rejects the tokens of deleted pods. It is safe for concurrent use.
type TokenReviewer struct {
	audience string
	account  string
	getenv   func(string) string
	// reviews holds a value for each running review.
	reviews chan struct{}
}

// NewTokenReviewer returns a reviewer for tokens with the given audience.
func NewTokenReviewer(audience string, getenv func(string) string) *TokenReviewer {
	return &TokenReviewer{audience: audience, account: accountDir, getenv: getenv, reviews: make(chan struct{}, maxReviews)}
}

// Handles reports whether token claims to be for the reviewer's audience. It verifies nothing. Call it before Review, so that
// other secrets are not sent to Kubernetes.
func (r *TokenReviewer) Handles(token string) bool {
	var claims jwt.Claims
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.RS256, jose.ES256, jose.ES384, jose.ES512})
	return err == nil && parsed.UnsafeClaimsWithoutVerification(&claims) == nil && claims.Audience.Contains(r.audience)
}

// Review verifies a token and returns its user name, as in system:serviceaccount:NAMESPACE:NAME.
func (r *TokenReviewer) Review(ctx context.Context, token string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	select {
	case r.reviews <- struct{}{}:
		defer func() { <-r.reviews }()
	case <-ctx.Done():
		return "", fmt.Errorf("wait for other token reviews: %w", ctx.Err())
	}
	api, err := openAPI(r.account, r.getenv) // for each review, because the kubelet replaces the pod's own token
	if err != nil {
		return "", err
	}
	type spec struct {
		Token     string   `json:"token"`
		Audiences []string `json:"audiences"`
	}
	body, err := json.Marshal(struct {
		APIVersion string `json:"apiVersion"`
		Kind       string `json:"kind"`
		Spec       spec   `json:"spec"`
	}{"authentication.k8s.io/v1", "TokenReview", spec{token, []string{r.audience}}})
	if err != nil {
		return "", err
	}
	var review struct {
		Status struct {
			Authenticated bool
			Audiences     []string
			User          struct{ Username string }
			Error         string
		}
	}
	err = api.send(ctx, http.MethodPost, "/apis/authentication.k8s.io/v1/tokenreviews", body, func(body io.Reader) error {
		return json.NewDecoder(io.LimitReader(body, maxResponseSize)).Decode(&review)
	})
	switch status := review.Status; {
	case err != nil:
		return "", err
	case !status.Authenticated:
		return "", fmt.Errorf("%w in the registry's Kubernetes cluster: %.200q", ErrInvalidToken, status.Error)
	case !slices.Contains(status.Audiences, r.audience): // the authenticator ignores audiences
		return "", fmt.Errorf("%w for the audience %s", ErrInvalidToken, r.audience)
	default:
		return status.User.Username, nil
	}
}
