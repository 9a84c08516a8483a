package pod

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

// The server follows the Kubernetes API reference for TokenReview v1. chaos/kube/e2e runs the same code against a real one.
func TestOnlyATokenThatKubernetesAcceptsForTheAudienceHasAUser(t *testing.T) {
	const user = `"user": {"username": "system:serviceaccount:n:a"}`
	statuses := map[string]string{
		"valid":       `{"authenticated": true, "audiences": ["agents"], ` + user + `}`,
		"expired":     `{"error": "service account token has expired", "audiences": ["agents"], ` + user + `}`,
		"no audience": `{"authenticated": true, ` + user + `}`,
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review struct {
			Spec struct {
				Token     string
				Audiences []string
			}
		}
		if err := json.NewDecoder(r.Body).Decode(&review); err != nil || !slices.Equal(review.Spec.Audiences, []string{"agents"}) {
			t.Errorf("got %v, %v", review, err)
		}
		if statuses[review.Spec.Token] == "" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, `{"status": %s}`, statuses[review.Spec.Token])
	}))
	defer server.Close()
	account, getenv := accountAt(t, server)
	reviewer := NewTokenReviewer("agents", getenv)
	reviewer.account = account
	for range maxReviews + 1 {
		if name, err := reviewer.Review(t.Context(), "valid"); name != "system:serviceaccount:n:a" || err != nil {
			t.Fatalf("got %q, %v", name, err)
		}
	}
	for token, invalid := range map[string]bool{"expired": true, "no audience": true, "the node may not review tokens": false} {
		if name, err := reviewer.Review(t.Context(), token); name != "" || err == nil || errors.Is(err, ErrInvalidToken) != invalid {
			t.Errorf("%s: got %q, %v", token, name, err)
		}
	}
}

func TestOtherSecretsAreNotReviewed(t *testing.T) {
	token := func(claims string) string {
		encode := base64.RawURLEncoding.EncodeToString
		return encode([]byte(`{"alg":"RS256"}`)) + "." + encode([]byte(claims)) + ".c2ln"
	}
	for secret, want := range map[string]bool{token(`{"aud":["agents"]}`): true, token(`{"aud":["registry"]}`): false, "password": false, "": false} {
		if got := NewTokenReviewer("agents", nil).Handles(secret); got != want {
			t.Errorf("%q: got %v", secret, got)
		}
	}
}
