package remote

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
)

// GetJSON requests an API outside /v2/, such as Harbor's, and decodes the response, of at most 32 MiB, into into. It uses
// basic authentication instead of tokens. pathAndQuery must start with a slash and is sent unchanged.
func (c *Client) GetJSON(ctx context.Context, pathAndQuery string, into any) (err error) {
	path, _, _ := strings.Cut(pathAndQuery, "?")
	defer c.wrapError(&err, "get %s", path)
	to, err := url.Parse(strings.TrimSuffix(c.root.String(), "/v2/") + pathAndQuery)
	if err != nil || !strings.HasPrefix(path, "/") {
		return newError(ErrRejected, "invalid path")
	}
	l, err := c.login(ctx)
	if err != nil {
		return err
	}
	creds := l.basicCredentials(c.root)
	resp, err := c.send(ctx, &request{method: http.MethodGet, url: to, header: http.Header{"Accept": {"application/json"}}}, creds)
	switch {
	case err != nil:
		return err
	case resp.StatusCode != http.StatusOK && !sameOrigin(resp.from, c.root):
		return resp.redirectedError(resp.readError(), to)
	case isHTML(resp.Response) && resp.StatusCode == http.StatusNotFound:
		return resp.htmlError()
	case resp.StatusCode != http.StatusOK:
		return resp.readError()
	}
	body, err := resp.read(maxPage)
	if err == nil && json.Unmarshal(body, into) != nil {
		return resp.unexpected("the expected JSON", body)
	}
	return err
}
