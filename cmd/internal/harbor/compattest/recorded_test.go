package compattest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// recording is a line of testdata/harbor.jsonl: a response of Harbor 2.16 (commit c50c7ddd), which held testdata/images.jsonl.
// The requests are those of GitLab (lib/gitlab/harbor), of jenkinsci/harbor-plugin (HarborClientImpl.java) and of
// container-registry/backstage-plugin-harbor-backend (src/service). Only the link to the chart's README was removed.
type recording struct {
	Client, User, Method, Path, Total, Link string
	Status                                  int
	Body                                    json.RawMessage
}

// omitted lists Harbor's fields that Pontoon does not send. None of the three tools uses them. All other fields are compared.
var omitted = strings.Fields(`
	accessories annotations artifact_type build_history dependencies extra_attrs icon labels media_type references sboms values.yaml
	current_user_role_id current_user_role_ids cve_allowlist owner_id owner_name
	complete_percent duration report_id start_time vendor cwe_ids preferred_cvss status vendor_attributes`)

func TestResponsesEqualThoseOfHarbor(t *testing.T) {
	withNode(t, nil, func(n *node) {
		n.push(n.images...)
		n.run("project immutable add store stable --tags stable")
		n.send(n.admin, http.MethodGet, "/v2/open/storefront/manifests/v1", "")
		time.Sleep(3 * time.Minute) // simulated: the scans end, and the pull is counted
		for _, want := range readLines[recording](n.t, "testdata/harbor.jsonl") {
			client := n.As(want.User)
			if want.User == "" {
				client = n.Anonymous()
			}
			res := n.send(client, want.Method, base+want.Path, "")
			got := recording{Status: res.Status, Total: res.Header.Get("X-Total-Count"), Link: res.Header.Get("Link"), Body: res.Body}
			ours, harbors := got.fields(), want.fields()
			both := maps.Clone(ours)
			maps.Copy(both, harbors)
			for _, path := range slices.Sorted(maps.Keys(both)) {
				// Harbor describes its own configuration there.
				isSetting := want.Path == "systeminfo" && ours[path] == "" && path != "/harbor_version"
				isEndOfFailedScan := strings.Contains(want.Path, "/broken/") && strings.HasSuffix(path, "/end_time") // omitted too
				if ours[path] != harbors[path] && !isSetting && !isEndOfFailedScan {
					n.t.Errorf("%s as %q, %s: %s is %q, and %q in Harbor", want.Client, want.User, want.Path, path, ours[path], harbors[path])
				}
			}
		}
	})
}

// fields returns the comparable values of a response by their paths.
func (r recording) fields() map[string]string {
	out := map[string]string{"status": fmt.Sprint(r.Status), "total": r.Total, "link": r.Link}
	var body any
	if json.Unmarshal(r.Body, &body) != nil {
		body = string(r.Body)
	}
	flatten(out, "", "", body)
	return out
}

func flatten(out map[string]string, path, name string, value any) {
	switch v := value.(type) {
	case map[string]any:
		out[path] = "object"
		for key, member := range v {
			if !slices.Contains(omitted, key) {
				flatten(out, path+"/"+key, key, member)
			}
		}
	case []any:
		out[path] = "array"
		if name == "vulnerabilities" || name == "artifact_digests" { // Harbor's order depends on the order in which scans ended
			slices.SortFunc(v, func(a, b any) int { return strings.Compare(sortKey(a), sortKey(b)) })
		}
		for i, item := range v {
			flatten(out, fmt.Sprint(path, "/", i), name, item)
		}
	default:
		out[path] = normalize(name, v)
	}
}

func sortKey(item any) string {
	if vulnerability, ok := item.(map[string]any); ok {
		return fmt.Sprint(vulnerability["id"], vulnerability["package"])
	}
	return fmt.Sprint(item)
}

// normalize reduces the values that cannot be equal to the properties that must be.
func normalize(name string, value any) string {
	number, _ := value.(float64)
	text, _ := value.(string)
	at, err := time.Parse(time.RFC3339, text)
	switch {
	case number > 0 && (name == "id" || strings.HasSuffix(name, "_id")):
		return "an ID" // Harbor's are row numbers of its database
	case err == nil && !at.IsZero():
		return "a time" // each registry records when the event happened there
	case text != "" && (name == "message" || name == "harbor_version"):
		return "a text" // Pontoon names itself and its rules
	}
	return fmt.Sprintf("%#v", value)
}
