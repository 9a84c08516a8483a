package oci

import (
	"encoding/json"
	"maps"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// historyPath stands between repository and tag. No component of a name begins with _.
	historyPath = "/_oci/tag-history"
	// maxHistory bounds a page. A request reads values in at most historyBatches batches, however few its filters let through.
	maxHistory, historyBatch, historyBatches = 1000, 100, 100
)

// tagEvent is a descriptor of the manifest that a tag got or lost.
type tagEvent struct {
	MediaType   string            `json:"mediaType"`
	Size        int64             `json:"size"`
	Digest      string            `json:"digest"`
	Annotations map[string]string `json:"annotations"`
}

// historyPage gathers one page of the events of a tag.
type historyPage struct {
	*call
	n int
	// before, since and digest filter, unless they are zero.
	before, since time.Time
	digest        meta.Digest
	// batch and below are the cursor: a token of History.Of, and the log index of the last event that was given out. Times
	// would not do, since clocks go back and two events may have one.
	batch  string
	below  uint64
	events []tagEvent
	more   bool
}

// listHistory is the extension tag-history as https://github.com/opencontainers/distribution-spec/pull/606 proposes it. There 404
// means that the registry has no such route, so a tag or repository that is unknown has an empty list.
func (c *call) listHistory() error {
	p := &historyPage{call: c, below: math.MaxUint64, events: []tagEvent{}}
	if err := p.parse(); err != nil {
		return err
	}
	err := c.view(false, func(v *meta.View) error {
		if err := v.History().Kept(); err != nil {
			return noSuchRoute(err)
		}
		if err := p.read(v); meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN || v.Stale() {
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	if p.more {
		query := maps.Clone(c.query)
		query.Set("last", strconv.FormatUint(p.below, 10)+"-"+p.batch)
		c.link("/v2/"+c.name+historyPath+"/"+c.ref, query)
	}
	body, err := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": ocispec.MediaTypeImageIndex, "manifests": p.events})
	if err != nil {
		return err
	}
	return c.writeJSON(http.StatusOK, ocispec.MediaTypeImageIndex, append(body, '\n'))
}

func (p *historyPage) parse() (err error) {
	if p.n, err = p.pageSize(maxHistory); err != nil {
		return err
	}
	if p.before, err = p.moment("before"); err != nil {
		return err
	}
	if p.since, err = p.moment("since"); err != nil {
		return err
	}
	if p.query.Has("digest") {
		if p.digest, err = meta.ParseDigest(p.query.Get("digest")); err != nil {
			return err
		}
	}
	if last := p.query.Get("last"); last != "" {
		index, batch, found := strings.Cut(last, "-")
		if p.below, err = strconv.ParseUint(index, 10, 64); err != nil || !found {
			return invalid(metav1.Noun_NOUN_CURSOR, "last: got %q, expected the value from the previous page's Link header", clip(last))
		}
		p.batch = batch
	}
	return meta.ParseTag(p.ref)
}

// moment reads a time of the query, where the + of a zone that was not escaped has become a space.
func (p *historyPage) moment(name string) (time.Time, error) {
	text := p.query.Get(name)
	if date, clock, _ := strings.Cut(text, " "); len(date) == len(time.DateOnly) { // RFC 3339 allows a space, which commands print
		text = date + "T" + clock
	}
	t, err := time.Parse(time.RFC3339, strings.ReplaceAll(text, " ", "+"))
	if err != nil && p.query.Has(name) {
		return t, invalid(metav1.Noun_NOUN_CURSOR, "%s: got %q, expected a time such as 2026-05-04T03:02:01Z", name, clip(p.query.Get(name)))
	}
	return t, nil
}

// read fills the page from the present life of the repository. Former ones are for the operators' API.
func (p *historyPage) read(v *meta.View) error {
	if _, err := v.Repository(p.name); err != nil || p.n == 0 {
		return err
	}
	life, _, err := v.History().Life(p.who, p.name, meta.Point{})
	if err != nil {
		return err
	}
	for range historyBatches {
		values, next, err := v.History().Of(life, p.ref, p.batch, historyBatch)
		for _, value := range values {
			if value.GetEnded() != nil && value.GetEnding() != metav1.Ending_ENDING_MOVED {
				p.add(value, "deleted", value.GetEnded())
			}
			p.add(value, "created", value.GetSince())
		}
		if err != nil || p.more || next == "" {
			return err
		}
		p.batch = next
	}
	p.more = true
	return nil
}

// add takes an event if it is asked for and the page has room.
func (p *historyPage) add(value meta.Value, event string, stamp *metav1.Stamp) {
	d, at := meta.Digest(value.GetDigest()), time.Unix(0, stamp.GetWallTime()).UTC()
	if stamp.GetIndex() >= p.below || p.digest != "" && p.digest != d || !at.After(p.since) || !p.before.IsZero() && !at.Before(p.before) {
		return
	}
	if p.more = len(p.events) == p.n; p.more {
		return
	}
	notes := map[string]string{
		"org.opencontainers.distribution.tag.timestamp": at.Format(time.RFC3339Nano),
		"org.opencontainers.distribution.tag.event":     event,
		"pontoon.tag.revision":                          strconv.FormatUint(stamp.GetIndex(), 10),
	}
	if stamp.GetActor() != "" && !p.anonymous() {
		notes["pontoon.tag.actor"] = stamp.GetActor()
	}
	p.events, p.below = append(p.events, tagEvent{value.GetMediaType(), value.GetSize(), d.String(), notes}), stamp.GetIndex()
}

// anonymous reports whether the client has not logged in. Such a client is not shown user names.
func (c *call) anonymous() bool {
	return c.who.Name == "" || strings.TrimPrefix(c.who.Subject, policy.KindForeign) == policy.Anonymous
}
