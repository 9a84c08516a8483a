package owner

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
)

// targetPrefix starts the names of the numbered series, and of the markers in a marker location.
const targetPrefix = "pontoon-marker/"

// unknownIndex is the SweptThrough of a pointer. An earlier release keeps it if it replaces the pointer with a marker.
const unknownIndex = math.MaxUint64

// pointer says where a marker is kept.
type pointer struct {
	// ID names the series, or the object in the marker location. No other marker has it, so no version recurs.
	ID string `json:"id"`
	// Location is the name of the marker location. It is empty for a series.
	Location string `json:"location,omitempty"`
}

// pointerObject is the stored form of a pointer. Its Ownership is for readers that do not follow pointers, such as Watch and
// earlier releases: they see the store of the owner that wrote the pointer, in an incarnation that no cluster has (OWNER-4).
type pointerObject struct {
	Ownership
	Pointer *pointer `json:"pointer"`
}

var validID = regexp.MustCompile(`^[a-z0-9]{1,64}$`)

func newID() string { return strings.ToLower(rand.Text()) }

// parsePointer returns the pointer in body, or nil if body is something else.
func parsePointer(body []byte) (*pointer, error) {
	var o pointerObject
	decoded := json.Unmarshal(body, &o) == nil
	if o.Pointer != nil && (!decoded || !validID.MatchString(o.Pointer.ID)) {
		return nil, fmt.Errorf("the pointer is invalid: %w", blobs.ErrCorrupt)
	}
	return o.Pointer, nil
}

// encode returns the stored form of p, with the cluster that marker names.
func (p pointer) encode(marker []byte) ([]byte, error) {
	first, _ := parseOwnership(marker) // The marker of a replica has no such fields, and no reader that needs them.
	o := Ownership{Cluster: first.Cluster, Epoch: first.Epoch, Incarnation: math.MaxUint64, SweptThrough: unknownIndex}
	body, err := json.Marshal(pointerObject{o, &p})
	if err != nil {
		return nil, fmt.Errorf("encode the pointer to the ownership marker: %w", err)
	}
	return body, nil
}

// version returns the version of the marker whose target has the version inner. That of a series includes a checksum, because
// numbers recur after a store was rolled back.
func (p pointer) version(inner string, body []byte) string {
	if p.Location == "" {
		return fmt.Sprintf("%s%s/%x:%s", inSeries, p.ID, sha256.Sum256(body), inner)
	}
	return string(inLocation) + p.ID + ":" + inner
}

// nextInSeries returns the name of the object that will replace a version, if that is a version of a series.
func nextInSeries(version string) (name string, ok bool) {
	used, inner := parseVersion(version)
	id, _, _ := strings.Cut(strings.TrimPrefix(version, string(inSeries)), "/")
	n, err := strconv.ParseUint(inner, 10, 64)
	return seriesName(id, n+1), used == inSeries && err == nil
}

// danglingError means that a pointer cannot be followed with this node's configuration. It is not blobs.ErrNotFound,
// because the store has an owner.
type danglingError struct {
	// first is the cluster and epoch that wrote the pointer.
	first Ownership
	// problem says what is wrong, and name is the object that holds the pointer.
	problem, name string
}

func (e *danglingError) Error() string {
	return fmt.Sprintf("%s. If the marker is permanently lost, and no other cluster uses this store, delete its object _objects/%s",
		e.problem, e.name)
}

// follow reads the target of the pointer p, whose stored form is anchor.
func (m *Markers) follow(ctx context.Context, name string, p pointer, anchor []byte) (body []byte, version string, err error) {
	dangling := func(format string, args ...any) error {
		first, _ := parseOwnership(anchor) // see encode
		return &danglingError{Ownership{Cluster: first.Cluster, Epoch: first.Epoch}, fmt.Sprintf(format, args...), name}
	}
	setting, l := m.cfg.Setting, m.cfg.Location
	if setting == "" {
		setting = "the marker location"
	}
	switch {
	case p.Location == "":
		if body, version, err = m.series.newest(ctx, p.ID); errors.Is(err, blobs.ErrNotFound) {
			return nil, "", dangling("the marker is kept in %s%s/, which is empty", targetPrefix, p.ID)
		}
		return body, p.version(version, body), err
	case l == nil:
		return nil, "", dangling("the marker is kept in %.300q: set %s to that location on every node", p.Location, setting)
	case l.Name != p.Location:
		return nil, "", dangling("the marker is kept in %.300q, but %s is %q: correct that setting", p.Location, setting, l.Name)
	}
	if err = l.prepare(false); err == nil {
		body, version, err = l.Markers.Get(ctx, targetPrefix+p.ID)
	}
	if errors.Is(err, blobs.ErrNotFound) {
		return nil, "", dangling("the marker is kept in %q (%s), but this node does not find it there: "+
			"check that every node mounts or reaches the same location", l.Name, setting)
	}
	return body, p.version(version, body), m.explainLocation(err)
}

// newPointer returns a pointer to a target that does not exist yet.
func (m *Markers) newPointer(id string, target mechanism) pointer {
	if target == inLocation {
		return pointer{ID: id, Location: m.cfg.Location.Name}
	}
	return pointer{ID: id}
}

// createTarget writes the first version of the marker to which p points, or returns blobs.ErrExists.
func (m *Markers) createTarget(ctx context.Context, p pointer, body []byte) (version string, err error) {
	if p.Location == "" {
		version, err = m.series.create(ctx, p.ID, 1, body)
		return p.version(version, body), m.explain(err)
	}
	version, err = m.cfg.Location.Markers.PutIfAbsent(ctx, targetPrefix+p.ID, body)
	return p.version(version, body), m.explainLocation(err)
}

// replaceTarget replaces the marker to which p points. The caller has just read it with the given version.
func (m *Markers) replaceTarget(ctx context.Context, p pointer, body []byte, version string) (next string, err error) {
	_, inner := parseVersion(version)
	if p.Location == "" {
		next, err = m.series.replace(ctx, p.ID, inner, body)
		return p.version(next, body), m.explain(err)
	}
	next, err = m.cfg.Location.Markers.PutIfMatch(ctx, targetPrefix+p.ID, body, inner)
	return p.version(next, body), m.explainLocation(err)
}

// createBehindPointer creates a marker and then its pointer, so that a pointer never lacks its target.
func (m *Markers) createBehindPointer(ctx context.Context, name string, body []byte, target mechanism) (string, error) {
	p := m.newPointer(newID(), target)
	anchor, err := p.encode(body)
	if err == nil {
		err = m.expectAbsent(ctx, name)
	}
	if err != nil {
		return "", err
	}
	version, err := m.createTarget(ctx, p, body)
	if err == nil {
		_, err = m.createAnchor(ctx, name, anchor)
	}
	if err == nil {
		err = m.expectAnchor(ctx, name, anchor, blobs.ErrExists)
	}
	if err != nil {
		return "", err
	}
	return version, nil
}

// expectAnchor returns otherwise if the driver's object does not have the given body.
func (m *Markers) expectAnchor(ctx context.Context, name string, want []byte, otherwise error) error {
	got, _, err := m.cfg.Objects.Get(ctx, name)
	if err == nil && !bytes.Equal(got, want) {
		return fmt.Errorf("put %s: %w", name, otherwise)
	}
	return err
}

// move replaces the marker s with a pointer to a protected marker that has the given body. All writers that start from one
// version compete for one target, so the store need not order their writes of the pointer.
func (m *Markers) move(ctx context.Context, name string, body []byte, s stored) (string, error) {
	target, err := m.choose(ctx)
	if err != nil {
		return "", err
	}
	previous := s.body
	if s.to != nil { // If the series is still protected, its owner may be writing to it.
		if err = m.series.check(ctx); err == nil {
			previous = body
			_, err = m.replaceTarget(ctx, *s.to, body, s.version)
		}
		if err != nil && !isDefect(err) {
			return "", err
		}
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%s", name, s.anchor, previous))
	p := m.newPointer(fmt.Sprintf("%x", sum[:16]), target)
	version, err := m.createTarget(ctx, p, body)
	lost := errors.Is(err, blobs.ErrExists)
	if lost { // The winner may have stopped before it wrote the pointer.
		var winner []byte
		winner, version, err = m.follow(ctx, name, p, s.anchor)
		lost, body = !sameButForTurn(winner, body), winner
	}
	if err == nil {
		err = m.replaceAnchor(ctx, name, s, p, body)
	}
	if err == nil && lost {
		err = fmt.Errorf("put %s: %w", name, blobs.ErrChanged)
	}
	if err != nil {
		return "", err
	}
	return version, nil
}

// sameButForTurn reports whether two markers differ only in their nonces, as two attempts of one cluster do.
func sameButForTurn(a, b []byte) bool {
	first, errFirst := parseOwnership(a)
	second, errSecond := parseOwnership(b)
	first.Turn = second.Turn
	return errFirst == nil && errSecond == nil && first == second
}

// replaceAnchor replaces the driver's object of s with the pointer p. It sends the condition first, because another cluster
// may have found that the store enforces it.
func (m *Markers) replaceAnchor(ctx context.Context, name string, s stored, p pointer, marker []byte) error {
	anchor, err := p.encode(marker)
	if err != nil {
		return err
	}
	if err = m.expectAnchor(ctx, name, s.anchor, blobs.ErrChanged); err == nil {
		_, err = m.cfg.Objects.PutIfMatch(ctx, name, anchor, s.anchorVersion)
	}
	if m.cfg.Overwrite != nil && (errors.Is(err, blobs.ErrUnsupported) || errors.Is(err, blobs.ErrChanged)) {
		// Some stores reject even the current version.
		if err = m.expectAnchor(ctx, name, s.anchor, blobs.ErrChanged); err == nil {
			err = m.cfg.Overwrite(ctx, name, anchor)
		}
	}
	if err != nil && !errors.Is(err, blobs.ErrChanged) {
		return err
	}
	return m.expectAnchor(ctx, name, anchor, blobs.ErrChanged) // A competing writer may have written the same pointer.
}
