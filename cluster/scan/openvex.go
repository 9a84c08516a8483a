package scan

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/pontoon-registry/pontoon/meta"
)

// vexDocument is a parsed OpenVEX document.
type vexDocument struct {
	statements []statement
	// subjects are the digests that the surrounding in-toto statement names.
	subjects []string
	revision revision
}

// revision orders the statements that have the same time.
type revision struct {
	updated time.Time
	id      string
	version int
}

// envelope has the fields of an OpenVEX document and of everything that may wrap it.
type envelope struct {
	DSSEEnvelope, Predicate json.RawMessage
	Payload                 []byte
	Subject                 []struct{ Digest map[string]string }
	Timestamp               timestamp
	LastUpdated             timestamp `json:"last_updated"`
	ID                      any       `json:"@id"`
	Version                 any       // a string before 0.2.0
	Statements              checkedList[statement]
}

// parseVEX reads an OpenVEX document, which may be wrapped in a Sigstore bundle, a DSSE envelope and an in-toto statement.
func parseVEX(body []byte) (doc vexDocument, err error) {
	for range 4 {
		var v envelope
		switch err := decode(toUTF8(body), &v); {
		case err != nil:
			return doc, err
		case v.DSSEEnvelope != nil:
			body = v.DSSEEnvelope
		case v.Payload != nil:
			body = v.Payload
		case v.Predicate != nil:
			body = v.Predicate
			for _, s := range v.Subject {
				for algorithm, hex := range s.Digest {
					doc.subjects = append(doc.subjects, algorithm+":"+hex)
				}
			}
		case v.Statements == nil:
			return doc, errors.New(`it has no "statements"`)
		default:
			for i, s := range v.Statements {
				v.Statements[i].issued = cmp.Or(s.Timestamp, v.Timestamp).Time
				v.Statements[i].Timestamp = cmp.Or(s.LastUpdated, s.Timestamp, v.Timestamp)
			}
			version, _ := strconv.Atoi(fmt.Sprint(v.Version)) // 0 if it is missing
			doc.revision = revision{cmp.Or(v.LastUpdated, v.Timestamp).Time, fmt.Sprint(v.ID), version}
			doc.statements = v.Statements
			return doc, nil
		}
	}
	return doc, errors.New("it is wrapped in too many envelopes")
}

// validate reports the first statement that can have no effect.
func (doc vexDocument) validate() error {
	for i, s := range doc.statements {
		switch {
		case !slices.ContainsFunc(s.Vulnerability, func(name string) bool { return name != "" }):
			return fmt.Errorf("statement %d does not name a vulnerability", i+1)
		case !slices.Contains([]string{"not_affected", "affected", "fixed", "under_investigation"}, s.Status):
			return fmt.Errorf("statement %d has the status %.40q, expected not_affected, affected, fixed or under_investigation",
				i+1, s.Status)
		}
	}
	return nil
}

func (doc vexDocument) hasAnySubject(images []meta.Digest) bool {
	return slices.ContainsFunc(images, func(d meta.Digest) bool { return slices.Contains(doc.subjects, d.String()) })
}

// toUTF8 converts JSON that was saved as UTF-16, with or without a byte order mark. JSON starts with an ASCII character.
func toUTF8(text []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(text) < 2:
		return text
	case bytes.HasPrefix(text, []byte{0xff, 0xfe}), text[0] != 0 && text[1] == 0:
		order = binary.LittleEndian
	case bytes.HasPrefix(text, []byte{0xfe, 0xff}), text[0] == 0:
		order = binary.BigEndian
	default:
		return text
	}
	units := make([]uint16, len(text)/2)
	for i := range units {
		units[i] = order.Uint16(text[2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}

// timestamp is a time in RFC 3339, or in the similar forms that date(1) and Python print. A time without a zone is in UTC.
type timestamp struct{ time.Time }

func (t *timestamp) UnmarshalJSON(raw []byte) error {
	var text string
	if err := json.Unmarshal(raw, &text); err != nil || text == "" {
		return err
	}
	normalized := strings.ToUpper(strings.Replace(text, " ", "T", 1))
	layouts := []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04:05", time.DateOnly}
	for _, layout := range layouts {
		if parsed, err := time.Parse(layout, normalized); err == nil {
			t.Time = parsed
			return nil
		}
	}
	return fmt.Errorf("got the timestamp %.40q, expected a time such as 2026-01-02T03:04:05Z", text)
}
