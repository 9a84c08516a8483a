package layout

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// maxIndex is the size limit of index.json in bytes, enough for about 250,000 tags.
	maxIndex = 64 << 20
	// containerdName is the annotation in which Docker and containerd store the full image name.
	containerdName = "io.containerd.image.name"
)

// entry is a manifest listed in index.json. repository and tag are empty if the index does not name them.
type entry struct {
	repository, tag string
	digest          meta.Digest
}

// load reads the layout at the root or, if there is none, all layouts in subdirectories.
func (l *Layout) load(ctx context.Context, c Config) (err error) {
	l.folders = []string{"."}
	if !l.has(ocispec.ImageIndexFile) {
		if l.folders, err = l.findLayouts(ctx); err != nil {
			return err
		}
	}
	for _, folder := range l.folders {
		entries, err := l.entries(folder)
		if err != nil {
			return fmt.Errorf("%q: %w", path.Join(folder, ocispec.ImageIndexFile), err)
		}
		if c.Tag != "" && (len(entries) != 1 || len(l.folders) > 1) {
			return fmt.Errorf("a tag can be specified only for a layout with one image, but %q lists %d: specify only the repository",
				folder, len(entries))
		}
		if err := l.addEntries(c, folder, entries); err != nil {
			return err
		}
	}
	for _, r := range l.repositories {
		r.deduplicate()
	}
	if err := l.attachUnnamed(); err != nil {
		return err
	}
	if len(l.repositories) == 0 {
		return errors.New("the layout lists no image. Pass images to docker save by name, not by ID")
	}
	return nil
}

func (l *Layout) has(name string) bool {
	f, err := l.files.open(name)
	if err == nil {
		_ = f.Close() // read-only
	}
	return !errors.Is(err, fs.ErrNotExist)
}

// findLayouts returns the directories that contain layouts. It first rejects other known formats, to avoid walking them.
func (l *Layout) findLayouts(ctx context.Context) ([]string, error) {
	const noDigest = ", which has no OCI layout. Convert it: `skopeo copy %s oci-archive:new.tar:NAME:TAG`"
	switch {
	case l.has("manifest.json") && l.has("version"):
		return nil, fmt.Errorf("this is skopeo's dir format"+noDigest, "--all dir:FOLDER")
	case l.has("manifest.json"), l.has("repositories") && !l.isFolder("repositories"):
		return nil, fmt.Errorf("this is the archive format of docker save before Docker 25, "+
			"and the default of podman save and crane pull"+noDigest+
			", or create it again with `podman save --format oci-archive` or `crane pull --format oci --annotate-ref`",
			"docker-archive:FILE")
	case l.isFolder("docker/registry/v2"):
		return nil, errors.New("this is a distribution storage directory, not an OCI layout: use `pontoon import in-place`")
	}
	folders, err := l.files.layouts(ctx)
	if err == nil && len(folders) == 0 {
		err = errors.New("no OCI layout found: expected index.json and oci-layout at the top level or in subdirectories")
	}
	return folders, err
}

func (l *Layout) isFolder(name string) bool {
	f, err := l.files.open(name)
	if err == nil {
		_ = f.Close() // read-only
	}
	return errors.Is(err, errFolder)
}

// entries reads an index.json. As the specification requires, it skips entries that are not manifests.
func (l *Layout) entries(folder string) (all []entry, err error) {
	f, err := l.files.open(path.Join(folder, ocispec.ImageIndexFile))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if f.Size() > maxIndex {
		return nil, fmt.Errorf("got %d bytes, expected at most %d", f.Size(), maxIndex)
	}
	// An editor may have added a BOM: no digest covers the file.
	text, err := io.ReadAll(transform.NewReader(f, unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return nil, err
	}
	var index struct {
		Manifests []struct {
			MediaType, Digest string
			Annotations       map[string]string
		}
	}
	if err := json.Unmarshal(text, &index); err != nil {
		return nil, fmt.Errorf("expected an OCI index in JSON: %w", err)
	}
	for i, m := range index.Manifests {
		if m.MediaType != "" && !strings.Contains(m.MediaType, ".manifest.") && m.MediaType != meta.MediaTypeIndex {
			continue
		}
		e := parseName(cmp.Or(m.Annotations[containerdName], m.Annotations[ocispec.AnnotationRefName]))
		if tag := m.Annotations[ocispec.AnnotationRefName]; e.tag == "" && meta.ParseTag(tag) == nil {
			e.tag = tag
		}
		if e.digest, err = meta.ParseDigest(m.Digest); err != nil {
			return nil, fmt.Errorf("manifests[%d]: %w", i, err)
		}
		all = append(all, e)
	}
	return all, nil
}

// parseName parses a tag or a full image name. It drops the registry, and the library/ prefix of Docker Hub, as `docker
// images` does.
func parseName(name string) (e entry) {
	name, _, pinned := strings.Cut(strings.TrimSpace(name), "@")
	if _, err := meta.ParseDigest(name); err == nil {
		return entry{}
	}
	if !pinned && !strings.ContainsAny(name, "/:") {
		return entry{tag: name}
	}
	if host, rest, ok := strings.Cut(name, "/"); ok && (host == "localhost" || strings.ContainsAny(host, ".:")) {
		name = rest
		if host == "docker.io" || host == "index.docker.io" {
			name = strings.TrimPrefix(name, "library/")
		}
	}
	e.repository, e.tag, _ = strings.Cut(name, ":")
	return e
}

// addEntries assigns each entry to a repository: the configured one, the entry's own, that of its directory, or the only
// one that other entries name. If there are several repositories, an entry without any name is not imported by itself.
// Containerd lists referrers that way, and they are copied with their subjects.
func (l *Layout) addEntries(c Config, folder string, entries []entry) error {
	defaultName, some := folder, true
	if folder == "." {
		defaultName, some = onlyName(entries)
	}
	for _, e := range entries {
		name := cmp.Or(c.Repository, e.repository, defaultName)
		switch {
		case name == "" && (!some || e.tag != ""):
			return ErrNameless
		case name == "":
			l.unnamed = append(l.unnamed, e.digest)
			continue
		}
		r := l.repository(name)
		if len(r.folders) == 0 || r.folders[len(r.folders)-1] != folder {
			r.folders = append(r.folders, folder)
		}
		if tag := cmp.Or(c.Tag, e.tag); tag != "" {
			r.tags[tag] = append(r.tags[tag], e.digest)
		} else {
			r.untagged = append(r.untagged, e.digest)
		}
	}
	return nil
}

// onlyName returns the repository that the entries name, or "" if they name none or several. some is false if they name
// none.
func onlyName(entries []entry) (name string, some bool) {
	for _, e := range entries {
		if name != "" && e.repository != "" && e.repository != name {
			return "", true
		}
		name = cmp.Or(name, e.repository)
	}
	return name, name != ""
}

// deduplicate removes duplicate digests, and removes tagged digests from the untagged list.
func (r *repository) deduplicate() {
	tagged := map[meta.Digest]bool{}
	for tag, all := range r.tags {
		slices.Sort(all)
		r.tags[tag] = slices.Compact(all)
		tagged[all[0]] = len(r.tags[tag]) == 1 || tagged[all[0]]
	}
	slices.Sort(r.untagged)
	r.untagged = slices.DeleteFunc(slices.Compact(r.untagged), func(d meta.Digest) bool { return tagged[d] })
}

// attachUnnamed indexes the unnamed manifests by subject. It fails if one is not a referrer, so that no image is skipped
// silently.
func (l *Layout) attachUnnamed() error {
	l.shared = l.subjects(&repository{folders: l.folders, untagged: l.unnamed})
	placed := 0
	slices.Sort(l.unnamed)
	for _, referrers := range l.shared {
		placed += len(referrers)
	}
	if placed < len(slices.Compact(l.unnamed)) {
		return ErrNameless
	}
	return nil
}
