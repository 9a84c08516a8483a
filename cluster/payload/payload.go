// Package payload writes what a webhook's receiver gets, in the formats that receivers know.
//
// The same Message gives the same bytes. The package sends nothing, and does not judge who may know what.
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

// The formats.
const (
	Distribution = "distribution"
	Harbor       = "harbor"
	CloudEvents  = "cloudevents"
)

// Test is the action of a message that names no image.
const Test = "webhook.test"

// Message is one event, for any format. Its JSON is the data of a CloudEvent.
type Message struct {
	// Event is its id in the change feed, and Action as that has it; also manifest.pull, blob.pull, and the same with head.
	Event  string    `json:"event"`
	Action string    `json:"action"`
	Time   time.Time `json:"-"`
	// Scheme and Registry are where clients reach the registry.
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
	// Findings is nil but for NewFindings.
	Findings *Findings `json:"findings,omitempty"`
	Marks
	// Address is the client's. It, Node and References are for distribution's format.
	Address, Node string          `json:"-"`
	References    []v1.Descriptor `json:"-"`
	// RelativeURL leaves scheme and host out of its target.url.
	RelativeURL bool `json:"-"`
	// Created, in Unix seconds, and Public are the repository's, for Harbor's format.
	Created int64 `json:"-"`
	Public  bool  `json:"-"`
}

// Marks say why a message is not in the order of events.
type Marks struct {
	// CatchUp: it tells what a tag names now, in the place of events that are no longer kept, or after an older one was resent.
	CatchUp bool `json:"catchUp,omitempty"`
	// Resent: it was set aside, and later ones may have gone before it.
	Resent bool `json:"resent,omitempty"`
}

// ID is a UUID of version 8 (RFC 9562) that is the same at each retry. The time keeps those of two clusters apart.
func (m Message) ID() string {
	b := sha256.Sum256(fmt.Appendf(nil, "%s %d", m.Event, m.Time.UnixNano()))
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16])
}

func (m Message) image() string {
	switch {
	case m.Tag != "":
		return m.Repository + ":" + m.Tag
	case m.Digest != "":
		return m.Repository + "@" + m.Digest
	}
	return m.Repository
}

// Tells says whether a format has words for an action.
func Tells(format, action string) bool {
	noun, verb, _ := strings.Cut(action, ".")
	switch format {
	case Distribution:
		return action != NewFindings && (noun != "repository" || verb == "delete")
	case Harbor: // its DELETE_ARTIFACT says that the image is gone, which it is not with a tag
		return noun == "manifest" || action == "tag.push" || action == NewFindings
	}
	return format == CloudEvents
}

// Write answers the headers and the body of a request. With a secret, the body is signed as Flux's generic-hmac expects.
func Write(format, secret string, m Message) (http.Header, []byte, error) {
	mediaType, value := "application/cloudevents+json", cloudEvent
	switch format {
	case Distribution:
		mediaType, value = "application/vnd.docker.distribution.events.v2+json", envelope
	case Harbor:
		mediaType, value = "application/json", harborEvent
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

// object is one of JSON.
type object map[string]any

// filled leaves out what is empty.
func (o object) filled() object {
	maps.DeleteFunc(o, func(_ string, v any) bool { return reflect.ValueOf(v).IsZero() })
	return o
}

// cloudEvent is one of CloudEvents 1.0 in structured mode. Argo CD Image Updater takes each whose type has "image" for a new tag.
func cloudEvent(m Message) any {
	kind := "pontoon." + m.Action
	if m.Action == "tag.push" {
		kind = "pontoon.image.push"
	}
	return object{
		"specversion": "1.0", "id": m.ID(), "type": kind, "source": m.Scheme + "://" + m.Registry, "subject": m.image(),
		"time": m.Time.UTC(), "datacontenttype": "application/json", "data": m,
	}.filled()
}

// harborEvent has the digest as its tag where there is no other, as Harbor's has.
func harborEvent(m Message) any {
	if m.Action == Test {
		return object{"type": "TEST", "occur_at": m.Time.Unix()}
	}
	_, verb, _ := strings.Cut(m.Action, ".")
	project, name, below := strings.Cut(m.Repository, "/")
	if !below {
		project, name = "", project
	}
	kind := "private"
	if m.Public {
		kind = "public"
	}
	event, resource := strings.ToUpper(verb)+"_ARTIFACT", object{"digest": m.Digest, "tag": cmp.Or(m.Tag, m.Digest), "resource_url": m.Registry + "/" + m.image()}
	if m.Findings != nil {
		event, resource["scan_overview"], resource["new_findings"] = "SCANNING_COMPLETED", overview(m), m.Findings
	}
	return object{
		"type": event, "occur_at": m.Time.Unix(), "operator": cmp.Or(m.User, "anonymous"),
		"event_data": object{
			"resources":  []object{resource},
			"repository": object{"date_created": m.Created, "name": name, "namespace": project, "repo_full_name": m.Repository, "repo_type": kind},
		},
		"id": m.ID(), "pontoon": m.Marks,
	}.filled()
}

// Terms are the action and the media type that distribution has for an event, and that its filters go by.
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

// envelope is distribution's. Keel takes the name of an image from request.host.
func envelope(m Message) any {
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
	if m.Action == "tag.delete" { // a digest would say that the manifest is gone
		target = object{"repository": m.Repository, "tag": m.Tag}
	} else if verb == "delete" {
		target = object{"repository": m.Repository, "digest": m.Digest}
	}
	method := map[string]string{"push": "PUT", "mount": "POST", "pull": "GET", "head": "HEAD", "delete": "DELETE"}[verb]
	request := object{"addr": m.Address, "host": m.Registry, "method": method}.filled()
	request["id"], request["useragent"] = m.RequestID, m.UserAgent
	return object{"events": []object{object{
		"id": m.ID(), "timestamp": m.Time.UTC(), "action": action, "target": target.filled(), "request": request,
		"actor": object{"name": m.User}.filled(), "source": object{"addr": m.Registry, "instanceID": m.Node}.filled(), "pontoon": m.Marks,
	}.filled()}}
}
