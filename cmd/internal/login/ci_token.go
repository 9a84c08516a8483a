package login

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
)

var compactJWT = regexp.MustCompile(`^e[wy][\w=-]{10,}\.[\w=-]{10,}\.[\w=-]*$`)

// readToken reads an ID token from a file, or from in for "-". It accepts only a JWT, because a wrong file may hold
// another secret.
func readToken(in io.Reader, file string) (string, error) {
	if compactJWT.MatchString(file) {
		return "", errors.New("--id-token: expected a file, or - for standard input. " +
			"Do not pass the token itself: other users can read it in the process list")
	}
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return "", fmt.Errorf("--id-token: %w", err)
		}
		defer f.Close()
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(yamlfile.UTF8(in), maxInput))
	switch token := strings.TrimSpace(string(text)); {
	case err != nil:
		return "", fmt.Errorf("--id-token: %w", err)
	case token == "":
		return "", fmt.Errorf("--id-token %s is empty: the job was given no ID token", file)
	case !compactJWT.MatchString(token):
		return "", fmt.Errorf("--id-token %s: expected only an ID token (three parts separated by dots)", file)
	default:
		return token, nil
	}
}

// tokenFromGitHub requests an ID token from the GitHub Actions runner. The job must choose the audience: a registry that
// could choose it would be able to obtain tokens for other services.
func tokenFromGitHub(ctx context.Context, audience string) (string, error) {
	address, bearer := os.Getenv("ACTIONS_ID_TOKEN_REQUEST_URL"), os.Getenv("ACTIONS_ID_TOKEN_REQUEST_TOKEN")
	if address == "" || bearer == "" {
		return "", errors.New("--audience requires a GitHub Actions job with the permission id-token: write; " +
			"on other systems, use --id-token")
	}
	u, err := parseSecureURL(address, true)
	if err != nil {
		return "", fmt.Errorf("ACTIONS_ID_TOKEN_REQUEST_URL: %w", err)
	}
	query := u.Query()
	query.Set("audience", audience)
	u.RawQuery = query.Encode()
	var response struct{ Value string }
	if err := getJSON(ctx, u.String(), http.Header{"Authorization": {"Bearer " + bearer}}, &response); err != nil {
		return "", fmt.Errorf("request an ID token from GitHub: %w", err)
	}
	if !compactJWT.MatchString(response.Value) {
		return "", errors.New("GitHub's response contains no ID token")
	}
	return response.Value, nil
}
