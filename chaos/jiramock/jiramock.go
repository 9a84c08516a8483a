// Package jiramock is a mock of the four Jira operations that Pontoon calls. It fails the test on a request that the
// documentation does not allow.
//
// It follows these sources, and has not been compared with a real Jira:
//
//   - https://developer.atlassian.com/cloud/jira/platform/rest/v3/ ("Create issue", "Add comment", "Get comments", and "Search for issues
//     using JQL enhanced search"), with the schemas IssueUpdateDetails, Comment and SearchAndReconcileRequestBean of its
//     OpenAPI description. The older /search of Jira Cloud was removed, and responds with 410.
//   - https://developer.atlassian.com/cloud/jira/platform/apis/document/structure/ for the Atlassian Document Format, and
//     its schema json-schema/v1/full.json in the npm package @atlaskit/adf-schema.
//   - https://developer.atlassian.com/cloud/jira/platform/search-and-reconcile/: a search may lack recent issues.
//   - https://developer.atlassian.com/server/jira/platform/rest/ for Data Center, where rich text is wiki markup.
//   - https://github.com/prometheus-community/jiralert/issues/123 for the limit of a summary.
//   - https://github.com/prometheus-community/jiralert/issues/41 for the limit of rich text.
//   - https://github.com/MrRefactoring/jira.js/issues/418: a request with an expired token is anonymous.
package jiramock

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"
	"unicode/utf16"
)

// The only account and project.
const (
	User    = "bot@example.com"
	Token   = "jira-token-CANARY"
	Project = "SEC"
)

// Limits of a summary or label, and of rich text, in UTF-16 code units.
const maxShortText, maxRichText = 255, 32767

var labelQuery = regexp.MustCompile(`^labels = "([^"\\]+)" ORDER BY created ASC$`)

// Issue is a stored issue. Description and Comments are the text that a reader sees.
type Issue struct {
	Key, Summary, Description string
	Labels, Comments          []string
	Created                   time.Time
	bodies                    []json.RawMessage // of the comments
	deleted                   bool
}

// Jira is an http.Handler. Its fields must not change while it serves requests.
type Jira struct {
	T          testing.TB
	DataCenter bool
	// Indexed reports whether the search finds an issue yet.
	Indexed func(Issue) bool

	mu     sync.Mutex // guards issues
	issues []Issue
}

// Issues returns the issues that exist, oldest first.
func (j *Jira) Issues() []Issue {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(j.issues), func(i Issue) bool { return i.deleted })
}

// Delete deletes the issue SEC-n.
func (j *Jira) Delete(n int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.issues[n-1].deleted = true
}

// object is a JSON object.
type object = map[string]any

var noIssue = object{"errorMessages": []string{"The issue does not exist, or you may not see it."}}

// ServeHTTP implements http.Handler.
func (j *Jira) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	j.mu.Lock()
	defer j.mu.Unlock()
	user, password, _ := r.BasicAuth()
	base, search, loggedIn := "/rest/api/3/", "search/jql", user == User && password == Token
	if j.DataCenter {
		base, search, loggedIn = "/rest/api/2/", "search", r.Header.Get("Authorization") == "Bearer "+Token
	}
	if !loggedIn {
		w.Header().Set("X-Seraph-LoginReason", "AUTHENTICATED_FAILED")
	}
	status, response, err := http.StatusCreated, object{}, error(nil)
	commented := slices.IndexFunc(j.issues, func(i Issue) bool { return !i.deleted && r.URL.Path == base+"issue/"+i.Key+"/comment" })
	switch {
	case r.Method == http.MethodGet && commented >= 0 && loggedIn:
		status = http.StatusOK
		response, err = listComments(r, j.issues[commented])
	case r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/comment"):
		status, response = http.StatusNotFound, noIssue
	case r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json":
		err = errors.New("expected a POST with JSON")
	case r.URL.Path == base+search:
		status = http.StatusOK
		response, err = j.search(r, loggedIn)
	case r.URL.Path == base+"issue" && loggedIn:
		response, err = j.create(r)
	case commented >= 0 && loggedIn:
		err = j.comment(r, &j.issues[commented])
	case strings.HasPrefix(r.URL.Path, base+"issue"):
		status, response = http.StatusNotFound, noIssue
	default:
		err = errors.New("no such operation")
	}
	if err != nil {
		j.T.Errorf("Jira rejected %s %s: %v", r.Method, r.URL.Path, err)
		status, response = http.StatusBadRequest, object{"errorMessages": []string{err.Error()}}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(response) // the client may be gone
}

func decodeStrictly[T any](d *json.Decoder) (value T, err error) {
	d.DisallowUnknownFields()
	err = d.Decode(&value)
	return value, err
}

func length(s string) int { return len(utf16.Encode([]rune(s))) }

func (j *Jira) search(r *http.Request, loggedIn bool) (object, error) {
	query, err := decodeStrictly[struct {
		JQL        string
		MaxResults int
		Fields     []string
	}](json.NewDecoder(r.Body))
	match := labelQuery.FindStringSubmatch(query.JQL)
	if err != nil || match == nil || query.MaxResults < 1 {
		return nil, fmt.Errorf("unsupported query %+v: %w", query, err)
	}
	found := []object{}
	for n, i := range j.issues {
		if loggedIn && !i.deleted && slices.Contains(i.Labels, match[1]) && j.Indexed(i) && len(found) < query.MaxResults {
			found = append(found, object{"id": fmt.Sprint(10000 + n)})
			if j.DataCenter || len(query.Fields) > 0 { // by default, Jira Cloud returns only IDs
				found[len(found)-1]["key"] = i.Key
			}
		}
	}
	return object{"issues": found}, nil
}

func (j *Jira) create(r *http.Request) (object, error) {
	request, err := decodeStrictly[struct {
		Fields struct {
			Project     struct{ Key string }
			IssueType   struct{ Name string }
			Components  []struct{ Name string }
			Summary     string
			Description json.RawMessage
			Labels      []string
		}
	}](json.NewDecoder(r.Body))
	f := request.Fields
	switch {
	case err != nil:
		return nil, err
	case f.Project.Key != Project || f.IssueType.Name != "Task":
		return nil, errors.New("unknown project or issue type")
	case f.Summary == "" || length(f.Summary) >= maxShortText || strings.ContainsAny(f.Summary, "\r\n"):
		return nil, errors.New("the summary must be one line of less than 255 characters")
	case slices.ContainsFunc(f.Labels, func(l string) bool { return length(l) > maxShortText || strings.ContainsFunc(l, unicode.IsSpace) }):
		return nil, errors.New("a label is too long or contains a space")
	}
	i := Issue{Key: fmt.Sprintf("%s-%d", Project, len(j.issues)+1), Summary: f.Summary, Labels: f.Labels, Created: time.Now()}
	if i.Description, err = j.render(f.Description); err == nil {
		j.issues = append(j.issues, i)
	}
	return object{"id": fmt.Sprint(9999 + len(j.issues)), "key": i.Key}, err
}

func (j *Jira) comment(r *http.Request, i *Issue) error {
	request, err := decodeStrictly[struct{ Body json.RawMessage }](json.NewDecoder(r.Body))
	if err != nil {
		return err
	}
	text, err := j.render(request.Body)
	i.Comments = append(slices.Clip(i.Comments), text)
	i.bodies = append(slices.Clip(i.bodies), request.Body)
	return err
}

// listComments returns a PageOfComments.
func listComments(r *http.Request, i Issue) (object, error) {
	start, startErr := strconv.Atoi(r.FormValue("startAt"))
	limit, limitErr := strconv.Atoi(r.FormValue("maxResults"))
	if startErr != nil || limitErr != nil || r.FormValue("orderBy") != "-created" {
		return nil, fmt.Errorf("unsupported query %s", r.URL.RawQuery)
	}
	page := []object{}
	for n := len(i.bodies) - 1 - start; n >= 0 && len(page) < limit; n-- {
		page = append(page, object{"id": fmt.Sprint(10000 + n), "body": i.bodies[n]})
	}
	return object{"startAt": start, "maxResults": limit, "total": len(i.bodies), "comments": page}, nil
}

// render returns the text of a rich text field. It accepts only text without formatting.
func (j *Jira) render(field json.RawMessage) (string, error) {
	if length(string(field)) > maxRichText {
		return "", errors.New("the text is too long")
	}
	d := json.NewDecoder(strings.NewReader(string(field)))
	if j.DataCenter {
		markup, err := decodeStrictly[string](d)
		text := strings.TrimSuffix(strings.TrimPrefix(markup, "{noformat}\n"), "\n{noformat}")
		if err != nil || markup != "{noformat}\n"+text+"\n{noformat}" || strings.Contains(strings.ToLower(text), "{noformat") {
			return "", fmt.Errorf("expected a string with one noformat block: %s", field)
		}
		return text, nil
	}
	doc, err := decodeStrictly[struct {
		Type    string
		Version int
		Content []struct {
			Type    string
			Content []struct{ Type, Text string }
		}
	}](d)
	valid, lines := err == nil && doc.Type == "doc" && doc.Version == 1 && len(doc.Content) > 0, []string{}
	for _, paragraph := range doc.Content {
		for _, inline := range paragraph.Content {
			valid, lines = valid && paragraph.Type == "paragraph" && inline.Type == "text" && inline.Text != "", append(lines, inline.Text)
		}
	}
	if !valid {
		return "", fmt.Errorf("expected a document with paragraphs of text that is not empty: %s", field)
	}
	return strings.Join(lines, "\n"), nil
}
