package meta

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangePin byte = 0x4b // name repository, digest, name pin, name subject -> Pin

// pinFeature declares the commands, key ranges and events of pins.
var pinFeature = feature{
	commands: []commandSpec{command(version6, maySetPin, (*txn).setPin, ignoresFreeze)},
	ranges:   []keyRange{{rangePin, "pin", restoreKeep}},
	actions: actionNames{
		metav1.Action_ACTION_PIN:   "pin.set",
		metav1.Action_ACTION_UNPIN: "pin.end",
	},
}

func maySetPin(t accounts, c *metav1.SetPin) error {
	if c.GetEndAll() {
		return t.may(policy.Administer, c.GetRepository())
	}
	_, err := t.tx.access().grant(t.tx.rights, policy.Access{Repository: c.GetRepository(), Verb: policy.Pin})
	return err
}

const (
	// MaxPin is the longest duration of a pin, in nanoseconds, so that a forgotten pin expires.
	MaxPin = 400 * units.Day
	// maxPins limits the pins of one manifest.
	maxPins = 1000
)

// PinItem is a pin with its name and the manifest that it keeps.
type PinItem struct {
	Repository string
	Digest     Digest
	Name       string
	// Key identifies the row, for paging.
	Key []byte
	*metav1.Pin
}

// pinsUnder lists at most n unexpired pins with a key prefix.
func (r *rows) pinsUnder(prefix, after []byte, n int, now int64) (out []PinItem, more bool, err error) {
	return list(r, prefix, after, n, func(rest, value []byte) (PinItem, bool) {
		it := PinItem{Key: slices.Concat(prefix, rest), Pin: &metav1.Pin{}}
		it.Repository, rest = cutName(it.Key[1:])
		it.Digest, rest = cutDigest(rest)
		it.Name, _ = cutName(rest)
		return it, r.decode(it.Key, value, it.Pin) && now < it.GetUntil()
	})
}

// Pins lists at most n pins in repositories whose names start with prefix, starting after the given key.
func (v *View) Pins(prefix string, after []byte, n int) (rows []PinItem, more bool, err error) {
	return v.pinsUnder(append(prefixKey(nil, rangePin), prefix...), after, n, v.now())
}

// Pinned returns the most recently replaced image of a tag that is pinned, among the tag's last 1,000 former values, or
// "" if there is none. It ignores the tag's current image.
func (h History) Pinned(repository, tag string) (Digest, error) {
	values, _, _ := h.Values(h.v.life(repository), tag, nil, maxStep)
	for _, v := range values {
		if d := Digest(v.GetDigest()); (pins{&h.v.rows, repository, h.v.now()}).checkUnpinned(d) != nil && d != h.Now(v) {
			return d, h.v.err
		}
	}
	return "", h.v.err
}

// pins checks the pins of one repository at one time.
type pins struct {
	rows       *rows
	repository string
	now        int64
}

// checkUnpinned returns an error if d itself is pinned or, for an empty d, if any manifest of the repository is.
func (p pins) checkUnpinned(d Digest) error {
	found, _, err := p.rows.pinsUnder(inRepository(nil, rangePin, p.repository, d), nil, 1, p.now)
	if len(found) == 0 {
		return err
	}
	pin := found[0]
	return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PIN,
		"%s@%s is pinned by %s (%s) for another %s, unless the pin is deleted with `pontoon pin delete %[1]s@%[2]s`",
		p.repository, pin.Digest, cmp.Or(pin.GetSet().GetActor(), policy.Anonymous), pin.Name, units.Duration(pin.GetUntil()-p.now))
}

// checkImage returns an error if one of the manifests or their platforms is pinned (META-13). If withAncestors is true,
// it also checks the indexes that contain them and the subjects that they are attached to.
func (p pins) checkImage(withAncestors bool, manifests ...Digest) error {
	if slices.Contains(manifests, "") || !p.rows.hasPrefix(nameKey(nil, rangePin, p.repository)) {
		return nil
	}
	if withAncestors {
		manifests = reachable(manifests, func(d Digest) []Digest {
			return append(p.rows.parents(p.repository, d, maxWalk), Digest(p.rows.manifest(p.repository, d).GetSubject()))
		})
	}
	manifests = reachable(manifests, repositoryRows{p.rows, p.repository}.children)
	if len(manifests) > maxWalk {
		return p.checkUnpinned("")
	}
	for _, d := range manifests {
		if err := p.checkUnpinned(d); err != nil {
			return err
		}
	}
	return nil
}

// checkTag is like checkImage, for the image that a tag points to or signs.
func (p pins) checkTag(tag string) error {
	return cmp.Or(p.checkImage(false, Digest(p.rows.tag(p.repository, tag).GetDigest())), p.checkImage(true, SubjectOfTag(tag)))
}

// reachable returns from and all manifests that can be reached from it through next. A result longer than maxWalk is
// incomplete.
func reachable(from []Digest, next func(Digest) []Digest) []Digest {
	seen := map[Digest]bool{}
	for i := 0; i < len(from) && len(from) <= maxWalk; i++ {
		for _, d := range next(from[i]) {
			if d != "" && !seen[d] {
				seen[d], from = true, append(from, d)
			}
		}
	}
	return from
}

// setPin creates, renews or deletes pins. A renewal writes no event, because clients renew all their pins throughout the
// day.
func (t *contents) setPin(c *metav1.SetPin) (*metav1.Result, error) {
	repository := c.GetRepository()
	if !c.GetEndAll() { // deployments renew their pins by the name that they pull
		repository = t.access().Resolve(repository)
	}
	d, err := UnpackDigest(c.GetDigest())
	if err := cmp.Or(err, t.checkWritable(repository)); err != nil {
		return nil, err
	}
	if ParseTag(c.GetName()) != nil {
		return nil, invalid(metav1.Noun_NOUN_PIN, "pin: got the name %q, expected letters, digits, . _ and -", clip(c.GetName()))
	}
	if c.GetTtl() < 0 || c.GetTtl() > MaxPin {
		return nil, invalid(metav1.Noun_NOUN_PIN, "pin: got an end in %s, expected one within %s: pin the image again before then",
			units.Duration(c.GetTtl()), units.Duration(MaxPin))
	}
	if t.manifest(repository, d) == nil {
		return nil, noManifest(repository, d)
	}
	defer t.updateRenameCopy(repository, d)
	prefix := inRepository(nil, rangePin, repository, d)
	key := addName(addName(bytes.Clone(prefix), c.GetName()), t.rights.Subject())
	all, _, _ := t.pinsUnder(prefix, nil, maxPins, 0)
	ended := 0
	for _, pin := range all {
		if c.GetEndAll() || bytes.Equal(pin.Key, key) {
			t.dropPin(pin.Key, pin.Pin)
			ended++
		}
	}
	switch {
	case c.GetTtl() == 0 && ended == 0:
		return nil, unknown(metav1.Noun_NOUN_PIN, "%s@%s: you have no pin named %s", repository, d, c.GetName())
	case c.GetTtl() == 0 || c.GetEndAll():
		t.event(&metav1.Event{Action: metav1.Action_ACTION_UNPIN, Repository: repository, Before: d.Bytes(), Subject: c.GetName()})
		return nil, nil
	case len(all)-ended >= maxPins:
		return nil, tooLarge(metav1.Noun_NOUN_PIN, "%s@%s: has the maximum of %d pins", repository, d, maxPins)
	case ended == 0:
		t.event(&metav1.Event{Action: metav1.Action_ACTION_PIN, Repository: repository, After: d.Bytes(), Subject: c.GetName()})
	}
	t.putEmpty(dueKey(t.now()+c.GetTtl(), key))
	t.put(key, &metav1.Pin{Set: t.stamp(), Until: t.now() + c.GetTtl()})
	return nil, nil
}

func (t *change) dropPin(key []byte, pin *metav1.Pin) {
	t.del(dueKey(pin.GetUntil(), key))
	t.del(key)
}

// HasPin reports whether this manifest itself is pinned.
func (v *View) HasPin(repository string, d Digest) (bool, error) {
	found, _, err := v.pinsUnder(inRepository(nil, rangePin, repository, d), nil, 1, v.now())
	return len(found) > 0, err
}

// PinnedUntagged lists the digests of at most n pinned manifests that have no tag but a self tag, starting after the digest after.
func (v *View) PinnedUntagged(repository, after string, n int) (digests []string, more bool, err error) {
	return v.PinnedExcept(repository, nil, after, n)
}

// HeaderExceptTags has the tag patterns that a replication rule excludes, in a request for the list of pinned images.
const HeaderExceptTags = "Pontoon-Except-Tags"

// PinnedExcept is like PinnedUntagged, but omits the manifests that the tag patterns exclude.
func (v *View) PinnedExcept(repository string, except []string, after string, n int) (digests []string, more bool, err error) {
	if err := cmp.Or(checkLength("patterns", len(except)), checkMirrorTags("except_tags", except)); err != nil {
		return nil, false, invalid(metav1.Noun_NOUN_TAG, "%v", err)
	}
	var last Digest
	var from []byte
	if after != "" {
		if last, err = ParseDigest(after); err != nil {
			return nil, false, err
		}
		from = inRepository(nil, rangePin, repository, last)
	}
	pin := &metav1.Pin{}
	return list(&v.rows, nameKey(nil, rangePin, repository), from, n, func(rest, value []byte) (string, bool) {
		d, _ := cutDigest(rest)
		if d == last || !v.decode(rest, value, pin) || v.now() >= pin.GetUntil() {
			return "", false
		}
		last = d
		return d.String(), !v.isTagged(repository, d) && !v.Excludes(except, repository, d)
	})
}
