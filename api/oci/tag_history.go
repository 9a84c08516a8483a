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
	// historyPath separates the repository from the tag. It is unambiguous because no name component starts with "_".
	historyPath = "/_oci/tag-history"
	// maxHistory limits a page. A request reads at most historyBatches batches of historyBatch values, however few match
	// its filters.
	maxHistory, historyBatch, historyBatches = 1000, 100, 100
)

// tagEvent is the descriptor of a manifest that a tag was set to or deleted from.
type tagEvent struct {
	MediaType   string            `json:"mediaType"`
	Size        int64             `json:"size"`
	Digest      string            `json:"digest"`
	Annotations map[string]string `json:"annotations"`
}

// historyPage collects one page of a tag's events.
type historyPage struct {
	*call
	n int
	// before, since and digest are filters. A zero value matches everything.
	before, since time.Time
	digest        meta.Digest
	// batch and below form the cursor: a History.Of token and the log index of the last event returned. A timestamp would
	// not work, because clocks go backwards and events can share one.
	batch  string
	below  uint64
	events []tagEvent
	more   bool
}

// listHistory implements the tag-history extension proposed in
// https://github.com/opencontainers/distribution-spec/pull/606. There, 404 means that the extension is unsupported, so an
// unknown tag or repository yields an empty list.
func (c *call) listHistory() error {
	p := &historyPage{call: c, below: math.MaxUint64, events: []tagEvent{}}
	if err := p.parse(); err != nil {
		return err
	}
	if err := c.reserve(p.n * entryCost); err != nil {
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
		c.setNextLink("/v2/"+c.requestedName()+historyPath+"/"+c.ref, query)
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
	if p.before, err = p.parseTime("before"); err != nil {
		return err
	}
	if p.since, err = p.parseTime("since"); err != nil {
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

// parseTime parses a time parameter. It accepts a space in place of the zone's "+", which results from missing escaping.
func (p *historyPage) parseTime(name string) (time.Time, error) {
	text := p.query.Get(name)
	if date, clock, _ := strings.Cut(text, " "); len(date) == len(time.DateOnly) { // RFC 3339 allows a space, which commands print
		text = date + "T" + clock
	}
	t, err := time.Parse(time.RFC3339, strings.ReplaceAll(text, " ", "+"))
	if err != nil && p.query.Has(name) {
		return t, invalid(metav1.Noun_NOUN_CURSOR,
			"%s: got %q, expected a time such as 2026-05-04T03:02:01Z", name, clip(p.query.Get(name)))
	}
	return t, nil
}

// read fills the page from the current repository. Deleted repositories of the same name are visible only in the admin
// API.
func (p *historyPage) read(v *meta.View) error {
	if _, err := v.Repository(p.name); err != nil || p.n == 0 {
		return err
	}
	life, _, err := v.History().Life(p.identity, p.name, meta.Point{})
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

// add appends an event if it matches the filters and the page has room.
func (p *historyPage) add(value meta.Value, event string, stamp *metav1.Stamp) {
	d, at := meta.Digest(value.GetDigest()), time.Unix(0, stamp.GetWallTime()).UTC()
	otherDigest := p.digest != "" && p.digest != d
	outsidePeriod := !at.After(p.since) || (!p.before.IsZero() && !at.Before(p.before))
	if stamp.GetIndex() >= p.below || otherDigest || outsidePeriod {
		return
	}
	p.more = len(p.events) == p.n
	if p.more {
		return
	}
	annotations := map[string]string{
		"org.opencontainers.distribution.tag.timestamp": at.Format(time.RFC3339Nano),
		"org.opencontainers.distribution.tag.event":     event,
		"pontoon.tag.revision":                          strconv.FormatUint(stamp.GetIndex(), 10),
	}
	if stamp.GetActor() != "" && !p.anonymous() {
		annotations["pontoon.tag.actor"] = stamp.GetActor()
	}
	p.events, p.below = append(p.events, tagEvent{value.GetMediaType(), value.GetSize(), d.String(), annotations}), stamp.GetIndex()
}

// anonymous reports whether the client has not logged in. Such a client is not shown user names.
func (c *call) anonymous() bool {
	return c.identity.Name == "" || strings.TrimPrefix(c.identity.Subject, policy.KindForeign) == policy.Anonymous
}
