// Package payload encodes webhook requests in the CloudEvents, distribution, Harbor, Slack and Teams formats.
//
// # Guarantees
//
//   - The same Message always encodes to the same bytes.
//
// # Non-guarantees
//
//   - The package sends nothing and does not check whether the receiver may see the event.
package payload

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// The supported payload formats.
const (
	Distribution = "distribution"
	Harbor       = "harbor"
	CloudEvents  = "cloudevents"
)

// Test is the action of a test message, which refers to no image.
const Test = "webhook.test"

// Message is a format-independent event. Its JSON encoding is the data field of a CloudEvent.
type Message struct {
	// Event and Action are the event's ID and action in the change feed. Action may also be manifest.pull, manifest.head,
	// blob.pull or blob.head.
	Event  string    `json:"event"`
	Action string    `json:"action"`
	Time   time.Time `json:"-"`
	// Scheme and Registry form the URL at which clients reach the registry.
	Scheme     string `json:"-"`
	Registry   string `json:"registry"`
	Repository string `json:"repository,omitempty"`
	Tag        string `json:"tag,omitempty"`
	Digest     string `json:"digest,omitempty"`
	Before     string `json:"before,omitempty"`
	MediaType  string `json:"mediaType,omitempty"`
	Size       int64  `json:"size,omitempty"`
	From       string `json:"fromRepository,omitempty"`
	User       string `json:"user,omitempty"`
	UserAgent  string `json:"userAgent,omitempty"`
	RequestID  string `json:"requestId,omitempty"`
	// Cause is the cause in the change feed, such as "push" or "restore". It is empty for pulls and tests.
	Cause string `json:"cause,omitempty"`
	// Summary describes an event in one line, if the other fields do not.
	Summary string `json:"summary,omitempty"`
	// NoNewImage is set for a tag push that receivers should not deploy, such as that of a signature.
	NoNewImage bool `json:"-"`
	// Findings is nil unless Action is NewFindings.
	Findings *Findings `json:"findings,omitempty"`
	// Scan is nil unless Action is ScanComplete and the image still has a report.
	Scan *Scan `json:"scan,omitempty"`
	// Anomaly is nil unless the event is an alert on unusual pulls.
	Anomaly *Anomaly `json:"anomaly,omitempty"`
	Marks
	// Address is the client's address. Only the distribution format uses Address, Node and References.
	Address, Node string          `json:"-"`
	References    []v1.Descriptor `json:"-"`
	// RelativeURL omits the scheme and host from target.url in the distribution format.
	RelativeURL bool `json:"-"`
	// Created (in Unix seconds) and Public describe the repository. Only the Harbor format uses them.
	Created int64 `json:"-"`
	Public  bool  `json:"-"`
}

// Marks flags a message that is delivered outside the normal event order.
type Marks struct {
	// CatchUp is set if the message reports a tag's current digest, either in place of trimmed events or after an older
	// event was resent.
	CatchUp bool `json:"catchUp,omitempty"`
	// Resent is set if the event was dead-lettered, so that later events may have been delivered before it.
	Resent bool `json:"resent,omitempty"`
}

// extension is the "pontoon" member of the Harbor and distribution formats.
type extension struct {
	Marks
	Cause string `json:"cause,omitempty"`
}

// extension omits the causes that the action implies, so that ordinary events have only the members of their format.
func (m Message) extension() extension {
	if m.Cause == "push" || m.Cause == "delete" || m.Cause == "scan" {
		return extension{Marks: m.Marks}
	}
	return extension{m.Marks, m.Cause}
}

// ID returns a version 8 UUID (RFC 9562) that is stable across retries. It includes the time so that IDs differ between
// clusters.
func (m Message) ID() string {
	b := sha256.Sum256(fmt.Appendf(nil, "%s %d", m.Event, m.Time.UnixNano()))
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16])
}

func (m Message) imageReference() string {
	switch {
	case m.Tag != "":
		return m.Repository + ":" + m.Tag
	case m.Digest != "":
		return m.Repository + "@" + m.Digest
	}
	return m.Repository
}

// Tells reports whether a format can express an action.
func Tells(format, action string) bool {
	noun, verb, _ := strings.Cut(action, ".")
	switch format {
	case Distribution:
		return action != NewFindings && action != ScanComplete && noun != "anomaly" && (noun != "repository" || verb == "delete")
	case Harbor: // DELETE_ARTIFACT means that the image is gone, so it cannot report a deleted tag
		return noun == "manifest" || action == "tag.push" || action == NewFindings || action == ScanComplete
	}
	return format == CloudEvents || IsChat(format)
}

// Write returns the headers and body of a webhook request. If secret is set, it signs the body as Flux's generic-hmac
// receiver expects.
func Write(format, secret string, m Message) (http.Header, []byte, error) {
	mediaType, value := "application/cloudevents+json", cloudEvent
	switch format {
	case Distribution:
		mediaType, value = "application/vnd.docker.distribution.events.v2+json", distributionEnvelope
	case Harbor:
		mediaType, value = "application/json", harborEvent
	case Slack:
		mediaType, value = "application/json", slackMessage
	case Teams:
		mediaType, value = "application/json", teamsMessage
	}
	body, err := json.Marshal(value(m))
	header := http.Header{"Content-Type": {mediaType}, "User-Agent": {"Pontoon"}, "Pontoon-Event": {m.Event}}
	if secret != "" {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write(body)
		header.Set("X-Signature", "sha256="+hex.EncodeToString(mac.Sum(nil)))
	}
	return header, body, err
}

// object is a JSON object.
type object map[string]any

// omitEmpty deletes the members with zero values and returns o.
func (o object) omitEmpty() object {
	maps.DeleteFunc(o, func(_ string, v any) bool { return reflect.ValueOf(v).IsZero() })
	return o
}

// cloudEvent returns a CloudEvents 1.0 event in structured mode. Argo CD Image Updater treats every event whose type
// contains "image" as a new tag, so only pushes of new images have such a type.
func cloudEvent(m Message) any {
	kind := "pontoon." + m.Action
	if m.Action == "tag.push" && !m.NoNewImage {
		kind = "pontoon.image.push"
	}
	return object{
		"specversion": "1.0", "id": m.ID(), "type": kind, "source": m.Scheme + "://" + m.Registry, "subject": m.imageReference(),
		"time": m.Time.UTC(), "datacontenttype": "application/json", "data": m,
	}.omitEmpty()
}

// harborEvent returns an event in Harbor's format. Like Harbor, it uses the digest as the tag if there is no tag.
func harborEvent(m Message) any {
	if m.Action == Test {
		return object{"type": "TEST", "occur_at": m.Time.Unix()}
	}
	_, verb, _ := strings.Cut(m.Action, ".")
	project, name, hasProject := strings.Cut(m.Repository, "/")
	if !hasProject {
		project, name = "", project
	}
	kind := "private"
	if m.Public {
		kind = "public"
	}
	event := strings.ToUpper(verb) + "_ARTIFACT"
	resource := object{"digest": m.Digest, "tag": cmp.Or(m.Tag, m.Digest), "resource_url": m.Registry + "/" + m.imageReference()}
	id, own := m.ID(), m.extension()
	switch f := m.Findings; {
	case m.Action == ScanComplete:
		event, resource["scan_overview"] = "SCANNING_COMPLETED", harborScanOverview(m, m.Scan)
		id, own = "", extension{} // the Jenkins plugin rejects a body with unknown members
	case f != nil:
		event, resource["new_findings"] = "SCANNING_COMPLETED", f
		resource["scan_overview"] = harborScanOverview(m, &Scan{f.Scanner, f.Totals, f.Fixable, f.Took, f.Partial})
	}
	return object{
		"type": event, "occur_at": m.Time.Unix(), "operator": cmp.Or(m.User, "anonymous"),
		"event_data": object{
			"resources": []object{resource},
			"repository": object{
				"date_created":   m.Created,
				"name":           name,
				"namespace":      project,
				"repo_full_name": m.Repository,
				"repo_type":      kind,
			},
		},
		"id": id, "pontoon": own,
	}.omitEmpty()
}

// Terms translates an action and a media type to those that distribution uses in its events and endpoint filters.
func Terms(action, mediaType string) (string, string) {
	noun, verb, _ := strings.Cut(action, ".")
	if verb == "head" {
		verb = "pull"
	}
	if noun == "blob" && verb != "delete" {
		mediaType = "application/octet-stream"
	}
	return verb, mediaType
}

// distributionEnvelope returns an event envelope in distribution's format. Keel derives the image name from request.host.
func distributionEnvelope(m Message) any {
	if m.Action == Test {
		return object{"events": []object{}}
	}
	noun, verb, _ := strings.Cut(m.Action, ".")
	action, mediaType := Terms(m.Action, m.MediaType)
	base, route := m.Scheme+"://"+m.Registry, "manifests"
	if m.RelativeURL {
		base = ""
	}
	if noun == "blob" {
		route = "blobs"
	}
	target := object{
		"mediaType": mediaType, "digest": m.Digest, "size": m.Size, "length": m.Size, "repository": m.Repository, "fromRepository": m.From,
		"url": fmt.Sprintf("%s/v2/%s/%s/%s", base, m.Repository, route, m.Digest), "tag": m.Tag, "references": m.References,
	}
	if m.Action == "tag.delete" { // a digest would mean that the manifest was deleted
		target = object{"repository": m.Repository, "tag": m.Tag}
	} else if verb == "delete" {
		target = object{"repository": m.Repository, "digest": m.Digest}
	}
	method := map[string]string{"push": "PUT", "mount": "POST", "pull": "GET", "head": "HEAD", "delete": "DELETE"}[verb]
	request := object{"addr": m.Address, "host": m.Registry, "method": method}.omitEmpty()
	request["id"], request["useragent"] = m.RequestID, m.UserAgent
	return object{"events": []object{object{
		"id":        m.ID(),
		"timestamp": m.Time.UTC(),
		"action":    action,
		"target":    target.omitEmpty(),
		"request":   request,
		"actor":     object{"name": m.User}.omitEmpty(),
		"source":    object{"addr": m.Registry, "instanceID": m.Node}.omitEmpty(),
		"pontoon":   m.extension(),
	}.omitEmpty()}}
}
