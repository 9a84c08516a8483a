package audit

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta/units"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

// Record is one entry of the audit log.
type Record = auditv1.Record

// Values of Record.Outcome.
const accepted, refused, failed = "accepted", "refused", "failed"

// Format selects the field names of a line. One audit log may contain lines in several formats.
type Format int

// JSON uses Pontoon's own field names, and ECS those of the Elastic Common Schema.
const (
	JSON Format = iota
	ECS
)

// fields lists the fields that follow the timestamp, with their names in each format. Empty fields are omitted, except
// for the first requiredFields in the JSON format.
var fields = []struct {
	names   [2]string
	pointer func(*Record) any
}{
	{[2]string{"action", "event.action"}, func(r *Record) any { return &r.Action }},
	{[2]string{"user", "user.name"}, func(r *Record) any { return &r.User }},
	{[2]string{"repository", "container.image.name"}, func(r *Record) any { return &r.Repository }},
	{[2]string{"tags", "container.image.tag"}, func(r *Record) any { return &r.Tags }},
	{[2]string{"ip", "source.ip"}, func(r *Record) any { return &r.Ip }},
	{[2]string{"outcome", "pontoon.outcome"}, func(r *Record) any { return &r.Outcome }},
	{[2]string{"method", "pontoon.method"}, func(r *Record) any { return &r.Method }},
	{[2]string{"credential", "pontoon.credential"}, func(r *Record) any { return &r.Credential }},
	{[2]string{"rule", "rule.name"}, func(r *Record) any { return &r.Rule }},
	{[2]string{"digest", "container.image.hash.all"}, func(r *Record) any { return &r.Digest }},
	{[2]string{"before", "pontoon.before"}, func(r *Record) any { return &r.Before }},
	{[2]string{"subject", "pontoon.subject"}, func(r *Record) any { return &r.Subject }},
	{[2]string{"status", "http.response.status_code"}, func(r *Record) any { return &r.Status }},
	{[2]string{"reason", "event.reason"}, func(r *Record) any { return &r.Reason }},
	{[2]string{"count", "pontoon.count"}, func(r *Record) any { return &r.Count }},
	{[2]string{"request_id", "http.request.id"}, func(r *Record) any { return &r.RequestId }},
	{[2]string{"user_agent", "user_agent.original"}, func(r *Record) any { return &r.UserAgent }},
	{[2]string{"node", "service.node.name"}, func(r *Record) any { return &r.Node }},
	{[2]string{"revision", "pontoon.revision"}, func(r *Record) any { return &r.Revision }},
	{[2]string{"step", "pontoon.step"}, func(r *Record) any { return &r.Step }},
}

var timeNames = [2]string{"timestamp", "@timestamp"}

const (
	requiredFields = 5
	timeLayout     = "2006-01-02T15:04:05.000000Z"
	// A text is truncated to maxText bytes, a tag to maxTag bytes, and the list of tags to maxTags, so that a record fits
	// in a journal line even when escaped.
	maxText, maxTag, maxTags = 512, 128, 16
)

// Encode returns a record as one JSON object without a trailing newline. Long texts are truncated.
func (f Format) Encode(r *Record) []byte {
	b := append(append(append(make([]byte, 0, 512), `{"`...), timeNames[f]...), `":"`...)
	b = append(appendTime(b, r.GetTimestamp().AsTime()), '"')
	for i, field := range fields {
		before, empty := len(b), false
		b = append(append(append(b, `,"`...), field.names[f]...), `":`...)
		switch value := field.pointer(r).(type) {
		case *string:
			b, empty = appendText(b, *value, maxText), *value == ""
		case *uint64:
			b, empty = strconv.AppendUint(b, *value, 10), *value == 0
		case *[]string:
			b, empty = appendTags(b, *value), len(*value) == 0
		}
		if empty && (f == ECS || i >= requiredFields) {
			b = b[:before]
		}
	}
	if f == ECS {
		b = appendCategories(b, r)
	}
	return append(b, '}')
}

// appendTime appends a time in UTC in timeLayout. Package time formats RFC 3339 several times faster than other layouts.
func appendTime(b []byte, t time.Time) []byte {
	b = t.AppendFormat(b, time.RFC3339)
	point := len(b) - len("Z")
	b = strconv.AppendInt(b[:point], int64(1e6+t.Nanosecond()/1e3), 10) // the leading 1 preserves zeros
	b[point] = '.'
	return append(b, 'Z')
}

func needsNoEscaping(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return false
		}
	}
	return true
}

func appendText(b []byte, s string, limit int) []byte {
	s = units.Shorten(s, limit)
	if needsNoEscaping(s) {
		return append(append(append(b, '"'), s...), '"')
	}
	quoted, _ := json.Marshal(s) // cannot fail for a string
	return append(b, quoted...)
}

func appendTags(b []byte, tags []string) []byte {
	b = append(b, '[')
	for i, tag := range tags[:min(len(tags), maxTags)] {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendText(b, tag, maxTag)
	}
	return append(b, ']')
}

// appendCategories appends the ECS categorization fields, which have fixed sets of values.
func appendCategories(b []byte, r *Record) []byte {
	noun, verb, _ := strings.Cut(r.GetAction(), ".")
	category, kind, outcome := "configuration", "change", "failure"
	switch verb {
	case "pull", "head", "list", "read", "verify":
		kind = "access"
	case "delete", "remove", "revoke", "expire", "drop":
		kind = "deletion"
	}
	switch noun {
	case "tag", "manifest", "blob", "repository", "referrer":
		category = "package"
	case "policy", "secret", "account", "robot":
		category = "iam"
	case "anomaly":
		category, kind = "intrusion_detection", "info"
	case actionLogin:
		category, kind = "authentication", "start"
	}
	if r.GetOutcome() == accepted {
		outcome = "success"
	}
	return fmt.Appendf(b, `,"event.kind":"event","event.category":["%s"],"event.type":["%s"],"event.outcome":"%s",`+
		`"event.dataset":"pontoon.audit","ecs.version":"9.0.0"`, category, kind, outcome)
}

// decode parses a line in either format. It returns nil if the line is not a JSON object.
func decode(line []byte) *Record {
	var object map[string]any
	if json.Unmarshal(line, &object) != nil {
		return nil
	}
	r, f := &Record{Timestamp: timestamppb.New(timeOf(line))}, JSON
	if object[timeNames[ECS]] != nil {
		f = ECS
	}
	for _, field := range fields {
		switch value := object[field.names[f]]; into := field.pointer(r).(type) {
		case *string:
			*into, _ = value.(string)
		case *uint64:
			n, _ := value.(float64)
			*into = uint64(n)
		case *[]string:
			items, _ := value.([]any)
			for _, item := range items {
				*into = append(*into, fmt.Sprint(item))
			}
		}
	}
	return r
}

// timeOf returns the timestamp at the start of a line, or the zero time if there is none.
func timeOf(line []byte) time.Time {
	_, text, _ := strings.Cut(string(line[:min(len(line), 2*len(timeLayout))]), `":"`)
	t, _ := time.Parse(timeLayout, text[:min(len(text), len(timeLayout))])
	return t
}
