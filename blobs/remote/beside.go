package remote

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
)

// GetJSON asks an API that stands beside /v2/, such as Harbor's, with the password and without tokens. The path begins with a
// slash, and is sent as it is, with its query. The answer may have 32 MiB.
func (c *Client) GetJSON(ctx context.Context, pathAndQuery string, into any) (err error) {
	path, _, _ := strings.Cut(pathAndQuery, "?")
	defer c.about(&err, "get %s", path)
	to, err := url.Parse(strings.TrimSuffix(c.root.String(), "/v2/") + pathAndQuery)
	if err != nil || !strings.HasPrefix(path, "/") {
		return failure(ErrRejected, "invalid path")
	}
	l, err := c.login(ctx)
	if err != nil {
		return err
	}
	proof := l.proof()
	a, err := c.ask(ctx, &request{method: http.MethodGet, url: to, header: http.Header{"Accept": {"application/json"}}}, proof.header)
	switch {
	case err != nil:
		return err
	case a.StatusCode != http.StatusOK && !sameOrigin(a.from, c.root):
		return a.elsewhere(a.refusal(proof.secrets...), to)
	case isPage(a.Response) && a.StatusCode == http.StatusNotFound:
		a.discard()
		return pageError(a.Response)
	case a.StatusCode != http.StatusOK:
		return a.refusal(proof.secrets...)
	}
	body, err := a.read(maxPage)
	if err == nil && json.Unmarshal(body, into) != nil {
		return failure(ErrUnavailable, "the response is not the expected JSON")
	}
	return err
}
