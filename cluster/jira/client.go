package jira

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
)

// maxResponse limits the body of a response, and maxReason the part of Jira's error messages that is logged, in bytes.
const maxResponse, maxReason = 1 << 20, 500

// saysGone reads at most maxComments comments. A page of the longest comments fits in maxResponse.
const maxComments, commentsPerPage = 200, 10

var (
	issueKey = regexp.MustCompile(`^\w{1,255}-[0-9]{1,20}$`)
	// noformat matches the start of the only markup that has an effect inside a {noformat} block.
	noformat = regexp.MustCompile(`(?i)\{(noformat)`)
)

// client calls the REST API of Jira Cloud (version 3) or Jira Data Center (version 2).
type client struct{ Config }

// statusError is an error response of Jira.
type statusError struct {
	status     int
	reason     string
	retryAfter time.Duration
}

func (e *statusError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("Jira responded with %d %s: %s", e.status, http.StatusText(e.status), e.reason), ": ")
}

// rejectsRequest reports whether Jira itself has rejected the request with a reason. A proxy's error page has none.
func (e *statusError) rejectsRequest() bool {
	statuses := []int{http.StatusBadRequest, http.StatusForbidden, http.StatusNotFound, http.StatusRequestEntityTooLarge}
	return e.reason != "" && slices.Contains(statuses, e.status)
}

// isPermanent reports whether Jira or a proxy has not processed the request, and would not process it again.
func (e *statusError) isPermanent() bool {
	isClientError := e.status/100 == 4 && e.status != http.StatusRequestTimeout
	return !e.isThrottled() && (isClientError || e.status == http.StatusNotImplemented)
}

// isThrottled reports whether Jira has asked for a pause.
func (e *statusError) isThrottled() bool {
	return e.retryAfter > 0 || e.status == http.StatusTooManyRequests || e.status == http.StatusServiceUnavailable
}

// issue is the part of an issue that Jira returns for a search or a creation.
type issue struct{ Key string }

func (i issue) checkedKey() (string, error) {
	if !issueKey.MatchString(i.Key) {
		return "", errors.New("the response has no valid issue key: check jira.url")
	}
	return i.Key, nil
}

// search returns the key of the oldest issue with a label, or "". It searches all projects, because issues can be moved.
func (c client) search(ctx context.Context, label string) (string, error) {
	path := "search/jql"
	if c.DataCenter {
		path = "search"
	}
	var found struct{ Issues []issue }
	query := map[string]any{"jql": fmt.Sprintf("labels = %q ORDER BY created ASC", label), "maxResults": 1, "fields": []string{"key"}}
	switch err := c.post(ctx, path, query, &found); {
	case err != nil:
		return "", fmt.Errorf("search for the issue: %w", err)
	case found.Issues == nil:
		return "", errors.New("search for the issue: the response has no list of issues: check jira.url")
	case len(found.Issues) == 0:
		return "", nil
	}
	return found.Issues[0].checkedKey()
}

// create creates an issue and returns its key.
func (c client) create(ctx context.Context, label, summary string, lines []string) (string, error) {
	fields := map[string]any{
		"project": map[string]string{"key": c.Project}, "issuetype": map[string]string{"name": c.IssueType},
		"summary": summary, "description": c.plainText(lines), "labels": []string{c.Label, label},
	}
	for name, value := range c.Fields {
		fields[name] = value
	}
	var created issue
	if err := c.post(ctx, "issue", map[string]any{"fields": fields}, &created); err != nil {
		return "", fmt.Errorf("create the issue: %w", err)
	}
	return created.checkedKey()
}

func (c client) comment(ctx context.Context, key string, lines []string) error {
	if err := c.post(ctx, "issue/"+key+"/comment", map[string]any{"body": c.plainText(lines)}, &struct{}{}); err != nil {
		return fmt.Errorf("comment on %s: %w", key, err)
	}
	return nil
}

// saysGone reports whether the last of Pontoon's comments on an issue says that the vulnerability is gone.
func (c client) saysGone(ctx context.Context, key string) (bool, error) {
	for start := 0; start < maxComments; {
		var page struct {
			Total    int
			Comments []struct{ Body json.RawMessage }
		}
		path := fmt.Sprintf("issue/%s/comment?orderBy=-created&startAt=%d&maxResults=%d", key, start, commentsPerPage)
		if err := c.call(ctx, http.MethodGet, path, nil, &page); err != nil {
			return false, fmt.Errorf("read the comments of %s: %w", key, err)
		}
		for _, comment := range page.Comments {
			if bytes.Contains(comment.Body, []byte(textAgain)) {
				return false, nil
			}
			if bytes.Contains(comment.Body, []byte(textGone)) {
				return true, nil
			}
		}
		start += len(page.Comments)
		if len(page.Comments) == 0 || start >= page.Total {
			return false, nil
		}
	}
	return true, nil // an unnecessary correction does less harm than a missing one
}

// node is a node of the Atlassian Document Format.
type node struct {
	Type    string `json:"type"`
	Version int    `json:"version,omitempty"`
	Text    string `json:"text,omitempty"`
	Content []node `json:"content,omitempty"`
}

// plainText returns the value of a rich text field that shows the lines without formatting (JIRA-5): wiki markup for Data
// Center, and a document for Cloud. No line may be empty.
func (c client) plainText(lines []string) any {
	if c.DataCenter {
		return "{noformat}\n" + noformat.ReplaceAllString(strings.Join(lines, "\n"), "{ $1") + "\n{noformat}"
	}
	doc := node{Type: "doc", Version: 1}
	for _, line := range lines {
		doc.Content = append(doc.Content, node{Type: "paragraph", Content: []node{{Type: "text", Text: line}}})
	}
	return doc
}

func (c client) post(ctx context.Context, path string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, path, body, response)
}

// call sends a request and decodes the response. It follows no redirects, which usually lead to a login page.
func (c client) call(ctx context.Context, method, path string, body []byte, response any) error {
	token, err := c.Token()
	if err != nil {
		return fmt.Errorf("read the token: %w", err)
	}
	base := c.URL + "/rest/api/3/"
	if c.DataCenter {
		base = c.URL + "/rest/api/2/"
	}
	req, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = http.Header{
		"Content-Type":  {"application/json"},
		"Accept":        {"application/json"},
		"User-Agent":    {"Pontoon"},
		"Authorization": {"Bearer " + token},
	}
	if c.User != "" {
		req.SetBasicAuth(c.User, token)
	}
	req.Close = true // a dead connection would delay the next request for the whole taskTimeout
	res, err := c.Transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }() // the body is only read
	body, err = io.ReadAll(io.LimitReader(res.Body, maxResponse))
	// Jira treats a request with an expired token as anonymous. A search then succeeds without results, and an issue is not found.
	login := res.Header.Get("X-Seraph-LoginReason")
	switch {
	case strings.Contains(login, "FAILED"), strings.Contains(login, "DENIED"), res.StatusCode == http.StatusUnauthorized:
		return errors.New("the login failed: check jira.user, and whether the token has expired")
	case res.StatusCode/100 == 3, res.StatusCode == http.StatusNotFound && errorMessages(body) == "":
		return fmt.Errorf("the server responded with %d %s: check jira.url and jira.deployment",
			res.StatusCode, http.StatusText(res.StatusCode))
	case res.StatusCode/100 != 2:
		_, credentials, _ := strings.Cut(req.Header.Get("Authorization"), " ")
		reason := strings.NewReplacer(token, "[token]", credentials, "[token]").Replace(errorMessages(body))
		return &statusError{res.StatusCode, meta.Line(reason, maxReason), job.RetryAfter(res.Header.Get("Retry-After"))}
	case cmp.Or(err, json.Unmarshal(body, response)) != nil:
		return errors.New("the response is incomplete or not JSON: check jira.url")
	}
	return nil
}

// errorMessages returns the messages of Jira's error collection, such as the names of missing fields, or "" for another body.
func errorMessages(body []byte) string {
	var collection struct {
		ErrorMessages []string
		Errors        map[string]string
	}
	_ = json.Unmarshal(body, &collection) // the status is reported in any case
	all := collection.ErrorMessages
	for _, field := range slices.Sorted(maps.Keys(collection.Errors)) {
		all = append(all, field+": "+collection.Errors[field])
	}
	return strings.Join(all, "; ")
}
