package owner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
)

// MarkersConfig describes a store to NewMarkers. Only Objects is required.
type MarkersConfig struct {
	// Objects is the store's driver.
	Objects blobs.Objects
	// Archive is the driver's archive. It holds the numbered series.
	Archive blobs.Archive
	// Overwrite writes an object of Objects without a condition. It is set for S3 services, whose conditions vary.
	Overwrite func(ctx context.Context, name string, body []byte) error
	// Delete deletes an object of Objects. It is set for buckets, which may keep a version of each write.
	Delete func(ctx context.Context, name string) error
	// Setting is the configuration section of the marker location, for messages. It is empty if there can be none.
	Setting string
	// Location is the marker location, or nil if the operator has configured none.
	Location *Location
}

// Location is a second store that keeps the markers of a store without conditional writes. Several stores may share it.
type Location struct {
	// Name identifies the bucket or directory. It is recorded in the pointer.
	Name    string
	Markers *Markers
	// Prepare is called before each use. It returns blobs.ErrNotFound if the directory is missing, unless create is true. It
	// may be nil.
	Prepare func(create bool) error
}

// Markers is a blobs.Objects for ownership markers. It keeps each marker in place, as a numbered series, or in the marker
// location; see the package comment. Deleting the driver's object with the marker's name deletes the marker in each case.
type Markers struct {
	cfg    MarkersConfig
	series *series
	// replaces is the result of probeReplace, and onceIgnored its finding about the past.
	replaces    *proof
	onceIgnored atomic.Bool
	// finalized is the argument of StopRewriting, or nil. acceptedProbe is true if the store has ignored the condition of TryToWrite.
	finalized     func() bool
	acceptedProbe atomic.Bool
}

// NewMarkers returns the markers of a store. It sends no request.
func NewMarkers(c MarkersConfig) *Markers {
	m := &Markers{cfg: c, series: newSeries(c.Archive), replaces: newProof()}
	m.series.hasConditions = m.hasConditions
	return m
}

// Protector is a blobs.Objects that can tell whether conditional writes protect an object. A decorator of Markers must
// implement it.
type Protector interface {
	blobs.Objects
	// Protects returns nil if only one of two competing writers can replace the marker that was read with the given
	// version. The empty version stands for a marker that would be created now. Otherwise it returns blobs.ErrUnsupported,
	// or another error if that is unknown.
	Protects(ctx context.Context, version string) error
}

// Protected returns objects if it is a Protector, and otherwise Markers that keep each marker in place.
func Protected(objects blobs.Objects) Protector {
	if p, ok := objects.(Protector); ok {
		return p
	}
	return NewMarkers(MarkersConfig{Objects: objects})
}

// CheckProtection returns nil if conditional writes protect the next write of the marker that was read from objects with the
// given version. The empty version stands for a new marker. It tests nothing unless objects is a Protector.
func CheckProtection(ctx context.Context, objects blobs.Objects, version string) error {
	p, ok := objects.(Protector)
	if !ok {
		return nil
	}
	if err := p.Protects(ctx, version); !errors.Is(err, errMustMove) && !errors.Is(err, errOnceIgnored) {
		return err
	}
	return nil
}

var (
	// errMustMove means that a marker is not protected where it is, and that the next PutIfMatch moves it.
	errMustMove = &defect{text: "it must be moved first"}
	// errOnceIgnored means that a marker is protected now, but may have been written while it was not.
	errOnceIgnored = &defect{text: "the store used to ignore write conditions"}
	// errPointerReplaced means that a marker has unknownIndex. No sweep would write it, so a takeover could not detect one.
	errPointerReplaced = &defect{text: "an earlier release wrote it in place of a pointer"}
)

// mechanism says where a marker is kept. It is the prefix of the marker's versions. No driver's version has one.
type mechanism string

const (
	inPlace    mechanism = ""
	inSeries   mechanism = "series:"
	inLocation mechanism = "location:"
)

// parseVersion returns the mechanism of a version, and the version within that mechanism.
func parseVersion(version string) (mechanism, string) {
	for _, m := range []mechanism{inSeries, inLocation} {
		if rest, found := strings.CutPrefix(version, string(m)); found {
			_, inner, _ := strings.Cut(rest, ":")
			return m, inner
		}
	}
	return inPlace, version
}

// Protects implements Protector.
func (m *Markers) Protects(ctx context.Context, version string) error {
	used, inner := parseVersion(version)
	l := m.cfg.Location
	switch {
	case used == inLocation && l != nil:
		return m.explainLocation(l.Markers.Protects(ctx, inner))
	case used == inSeries && l == nil:
		return m.explain(m.series.check(ctx))
	}
	best, err := m.choose(ctx)
	switch {
	case err != nil:
		return err
	case best != used && version != "":
		return errMustMove
	case best == inPlace && (m.onceIgnored.Load() || strings.HasSuffix(version, blobs.Unconditional)):
		return errOnceIgnored
	}
	return nil
}

// choose returns the mechanism for a new marker, or a defect if none protects it. A configured location takes precedence,
// because the operator may know of a defect that the test misses.
func (m *Markers) choose(ctx context.Context) (mechanism, error) {
	if l := m.cfg.Location; l != nil {
		if err := l.prepare(true); err != nil {
			return inPlace, m.explainLocation(err)
		}
		return inLocation, m.explainLocation(l.Markers.Protects(ctx, ""))
	}
	err := m.replaces.run(ctx, m.probe, nil)
	// A store that does not enforce one condition atomically is not trusted with the other.
	if d := new(defect); !errors.As(err, &d) || d.racy || m.cfg.Overwrite == nil {
		return inPlace, m.explain(err)
	}
	return inSeries, m.explain(m.series.check(ctx))
}

func (m *Markers) probe(ctx context.Context) error {
	rounds := 1
	if m.cfg.Overwrite != nil {
		rounds = raceRounds
	}
	onceIgnored, err := m.probeReplace(ctx, rounds)
	m.onceIgnored.Store(onceIgnored)
	if d := new(defect); errors.As(err, &d) && d.racy && m.cfg.Overwrite != nil {
		_ = m.cfg.Overwrite(ctx, probeName, []byte(ignoredMatchBody)) // The defect counts even if its evidence is not kept.
	}
	return err
}

// explain adds the consequence and the remedy to a defect of the store.
func (m *Markers) explain(err error) error {
	switch {
	case !isDefect(err):
		return err
	case m.cfg.Setting == "":
		return fmt.Errorf("%w, so two clusters could own it", err)
	}
	return fmt.Errorf("%w, so two clusters could own it: %w", err, locationAdvice(m.cfg.Setting))
}

// locationAdvice tells the operator to configure a marker location in the section that it names.
type locationAdvice string

func (a locationAdvice) Error() string {
	if strings.HasPrefix(string(a), "regions.") {
		return "give the region a directory or a bucket with conditional writes: only the section storage can have a marker location"
	}
	return fmt.Sprintf("on every node, set %s.s3 to a bucket with conditional writes, "+
		"or %[1]s.filesystem.rootdirectory to a directory that all nodes mount", string(a))
}

func (m *Markers) explainLocation(err error) error {
	if err == nil || errors.Is(err, errOnceIgnored) { // The marker was created there only after a successful test.
		return nil
	}
	if isDefect(err) && !errors.Is(err, errMustMove) {
		err = fmt.Errorf("%w: choose a location with conditional writes", err)
	}
	return fmt.Errorf("%s (%s): %w", m.cfg.Setting, m.cfg.Location.Name, err)
}

func (l *Location) prepare(create bool) error {
	if l.Prepare == nil {
		return nil
	}
	return l.Prepare(create)
}

// driverSuffices reports whether the driver's own conditional write is the only option, so that no test is needed to choose.
func (m *Markers) driverSuffices() bool { return m.cfg.Overwrite == nil && m.cfg.Location == nil }

// KeptInPlace reports whether a new marker would be protected by the store's own conditional writes. If not, the store may
// be in use although it has no marker, because earlier releases could not always write one.
func (m *Markers) KeptInPlace(ctx context.Context) (bool, error) {
	if m.driverSuffices() {
		return true, nil
	}
	best, err := m.choose(ctx)
	if isDefect(err) {
		return false, nil
	}
	return best == inPlace, err
}

// stored is a marker as it was read.
type stored struct {
	body    []byte
	version string
	// anchor and anchorVersion are the driver's object with the marker's name. to is nil unless that is a pointer.
	anchor        []byte
	anchorVersion string
	to            *pointer
}

// read returns a marker, following a pointer (OWNER-1).
func (m *Markers) read(ctx context.Context, name string) (s stored, err error) {
	if s.anchor, s.anchorVersion, err = m.cfg.Objects.Get(ctx, name); err != nil {
		return s, err
	}
	if s.to, err = parsePointer(s.anchor); err != nil || s.to == nil {
		s.body, s.version = s.anchor, s.anchorVersion
		return s, err
	}
	s.body, s.version, err = m.follow(ctx, name, *s.to, s.anchor)
	return s, err
}

// Get implements blobs.Objects.
func (m *Markers) Get(ctx context.Context, name string) (body []byte, version string, err error) {
	s, err := m.read(ctx, name)
	if isEmptiedReplica(s, err) {
		return nil, "", fmt.Errorf("get %s: %w", name, blobs.ErrNotFound)
	}
	if err != nil {
		return nil, "", err
	}
	return s.body, s.version, nil
}

// PutIfAbsent implements blobs.Objects. If no mechanism protects the marker, it is written in place all the same: it then
// authorizes no delete, but keeps a second cluster from starting.
func (m *Markers) PutIfAbsent(ctx context.Context, name string, body []byte) (string, error) {
	version, err := m.create(ctx, name, body)
	if name == objectname.ReplicaMarker && errors.Is(err, blobs.ErrExists) {
		return m.recreateReplicaMarker(ctx, body, err)
	}
	return version, err
}

func (m *Markers) create(ctx context.Context, name string, body []byte) (string, error) {
	if m.driverSuffices() {
		return m.cfg.Objects.PutIfAbsent(ctx, name, body)
	}
	best, err := m.choose(ctx)
	if err != nil && (!isDefect(err) || best == inLocation) {
		return "", err
	}
	if err == nil && best != inPlace {
		return m.createBehindPointer(ctx, name, body, best)
	}
	return m.createAnchor(ctx, name, body)
}

// createAnchor creates the driver's object. It looks first, because the store may ignore the condition.
func (m *Markers) createAnchor(ctx context.Context, name string, body []byte) (string, error) {
	if err := m.expectAbsent(ctx, name); err != nil {
		return "", err
	}
	return m.cfg.Objects.PutIfAbsent(ctx, name, body)
}

func (m *Markers) expectAbsent(ctx context.Context, name string) error {
	_, _, err := m.cfg.Objects.Get(ctx, name)
	if err == nil {
		return fmt.Errorf("put %s: %w", name, blobs.ErrExists)
	}
	if errors.Is(err, blobs.ErrNotFound) {
		return nil
	}
	return err
}

// PutIfMatch implements blobs.Objects. It moves a marker that is not protected where it is, and returns
// blobs.ErrUnsupported if no mechanism protects it.
func (m *Markers) PutIfMatch(ctx context.Context, name string, body []byte, version string) (string, error) {
	used, _ := parseVersion(version)
	var protection error
	if used != inPlace || !m.driverSuffices() {
		protection = m.Protects(ctx, version)
	}
	move := errors.Is(protection, errMustMove) && used != inLocation // The location moves its own objects.
	if protection != nil && !errors.Is(protection, errMustMove) && !errors.Is(protection, errOnceIgnored) {
		return "", protection
	}
	if used == inPlace && !move {
		return m.replaceInPlace(ctx, name, body, version)
	}
	s, err := m.read(ctx, name)
	switch {
	case err != nil:
		return "", err
	case s.version != version:
		return "", fmt.Errorf("put %s: %w", name, blobs.ErrChanged)
	case move:
		return m.move(ctx, name, body, s)
	}
	next, err := m.replaceTarget(ctx, *s.to, body, version)
	if err == nil {
		m.updatePointerOwner(ctx, name, s, body)
	}
	return next, err
}
