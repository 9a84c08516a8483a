package layout

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"
	"golang.org/x/text/encoding/unicode"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
)

// tree maps file names to contents. A content that starts with -> is a symbolic link.
type tree map[string]string

const refName = "org.opencontainers.image.ref.name"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sum(content string) meta.Digest {
	d, _ := meta.ParseDigest(digest.FromString(content).String())
	return d
}

func blobName(content string) string { return "blobs/sha256/" + digest.FromString(content).Encoded() }

// listing builds a layout. Each item is a manifest's content, followed by annotation names and values.
func listing(items ...[]string) tree {
	files, manifests := tree{"oci-layout": `{"imageLayoutVersion":"1.0.0"}`}, []any{}
	for _, item := range items {
		annotations := map[string]string{}
		for i := 1; i < len(item); i += 2 {
			annotations[item[i]] = item[i+1]
		}
		files[blobName(item[0])] = item[0]
		manifests = append(manifests, map[string]any{"mediaType": meta.MediaTypeImage, "digest": sum(item[0]).String(), "annotations": annotations})
	}
	index, _ := json.MarshalIndent(map[string]any{"schemaVersion": 2, "manifests": manifests}, "", " ")
	files["index.json"] = string(index)
	return files
}

func oneImage() tree { return listing([]string{"A", refName, "example.com/app:v1"}) }

func (files tree) with(more tree) tree {
	all := maps.Clone(files)
	maps.Copy(all, more)
	return all
}

func (files tree) below(prefix string) tree {
	moved := tree{}
	for name, content := range files {
		moved[prefix+name] = content
	}
	return moved
}

func (files tree) folder(t *testing.T) Config {
	dir := filepath.Join(t.TempDir(), "layout")
	must(t, os.Mkdir(dir, 0o755))
	for name, content := range files {
		name = filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(name), 0o755))
		if to, ok := strings.CutPrefix(content, "->"); ok {
			must(t, os.Symlink(to, name))
		} else {
			must(t, os.WriteFile(name, []byte(content), 0o644))
		}
	}
	return Config{Path: dir}
}

// tar returns the files as a tar, followed by additional headers without bodies.
func (files tree) tar(t testing.TB, more ...*tar.Header) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if to, ok := strings.CutPrefix(files[name], "->"); ok {
			must(t, w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: to}))
			continue
		}
		must(t, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(files[name]))}))
		io.WriteString(w, files[name])
	}
	for _, h := range more {
		must(t, w.WriteHeader(h))
	}
	w.Close()
	return b.Bytes()
}

func file(t *testing.T, content []byte) Config {
	name := filepath.Join(t.TempDir(), "archive")
	must(t, os.WriteFile(name, content, 0o644))
	return Config{Path: name}
}

func piped(content []byte) Config { return Config{Path: "-", Stdin: bytes.NewReader(content)} }

func gzipped(content []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write(content)
	w.Close()
	return b.Bytes()
}

func (files tree) forms(t *testing.T) map[string]Config {
	encoder, err := zstd.NewWriter(nil)
	must(t, err)
	plain := files.tar(t)
	return map[string]Config{
		"folder": files.folder(t), "tar": file(t, plain), "tar of .": file(t, files.below("./").tar(t)), "gzip": file(t, gzipped(plain)),
		"zstd": file(t, encoder.EncodeAll(plain, nil)), "pipe": piped(plain), "gzip by a pipe": piped(gzipped(plain)),
	}
}

// describe lists each image with the content of its manifest and referrers, or returns the error text.
func describe(t *testing.T, c Config) string {
	l, err := Open(t.Context(), c)
	if err != nil {
		return "refused: " + err.Error()
	}
	defer l.Close()
	var lines []string
	show := func(repo, name string, d meta.Digest, err error) {
		var m transfer.Manifest
		if err == nil {
			m, err = l.Manifest(t.Context(), repo, d)
		}
		if referrers, _ := l.Referrers(t.Context(), repo, d); len(referrers) > 0 {
			m.Body = fmt.Appendf(m.Body, "+%d", len(referrers))
		}
		if err != nil {
			m.Body = []byte(err.Error())
		}
		lines = append(lines, fmt.Sprintf("%s%s=%s", repo, name, m.Body))
	}
	repos, _ := l.Repositories(t.Context())
	for _, repo := range repos {
		tags, untagged, _ := l.Images(t.Context(), repo)
		for _, tag := range tags {
			d, err := l.Resolve(t.Context(), repo, tag)
			show(repo, ":"+tag, d, err)
		}
		for _, d := range untagged {
			show(repo, "@", d, nil)
		}
	}
	return strings.Join(lines, " ")
}

func TestEachFormOfALayoutGivesTheSameImages(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	signature := fmt.Sprintf(`{"subject":{"digest":%q}}`, sum("A"))
	fallback, fallbackTag := fmt.Sprintf(`{"manifests":[{"digest":%q}]}`, sum(signature)), "sha256-"+digest.FromString("A").Encoded()
	index := oneImage()["index.json"]
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(index)
	must(t, err)
	docker := func(content, name, tag string) []string {
		return []string{content, containerdName, name + ":" + tag, refName, tag}
	}
	for name, c := range map[string]struct {
		files tree
		want  string
	}{
		"docker save": {
			listing(docker("A", "docker.io/library/alpine", "3"), docker("A", "docker.io/library/alpine", "latest"), docker("B", "example.com:5000/team/app", "v1")).
				with(tree{"manifest.json": "[]", "repositories": "{}"}),
			"alpine:3=A alpine:latest=A team/app:v1=B",
		},
		"containerd's referrers": {listing(docker("A", "docker.io/x/a", "1"), docker("B", "docker.io/x/b", "1"), []string{signature}), "x/a:1=A+1 x/b:1=B"},
		"an image among others":  {listing(docker("A", "docker.io/x/a", "1"), docker("B", "docker.io/x/b", "1"), []string{"C"}), "refused: " + ErrNameless.Error()},
		"podman":                 {listing([]string{"A", refName, "localhost/app:v1"}, []string{"B"}, []string{"A"}), "app:v1=A app@=B"},
		"by digest":              {listing([]string{"A", refName, "example.com/app@" + sum("A").String()}), "app@=A"},
		"a tag alone":            {listing([]string{"A", refName, "v1"}), "refused: " + ErrNameless.Error()},
		"regctl's fallback tag": {
			listing([]string{"A", refName, "v1"}, []string{fallback, refName, fallbackTag}).with(tree{blobName(signature): signature}).below("app/"),
			"app:" + fallbackTag + "=" + fallback + " app:v1=A+1",
		},
		"zot": {
			listing([]string{"A", refName, "v1"}, []string{signature}).below("team/app/").
				with(listing([]string{"A", refName, "v2"}).with(tree{blobName("A"): ""}).below("team/app/blobs/")).
				with(oneImage().below("team/.sync/x/")).with(tree{"cache.db": ""}),
			"team/app:v1=A+1 team/app@=" + signature + " team/app/blobs:v2=A",
		},
		"one name twice": {
			listing([]string{"A", refName, "a.example/app:v1"}, []string{"B", refName, "b.example/app:v1"}),
			fmt.Sprintf("app:v1=the layout uses this name for 2 images, such as %s and %s: import each by its digest", sum("A"), sum("B")),
		},
		"a link inside": {oneImage().with(tree{blobName("A"): "->../../kept/a", "kept/a": "A"}), "app:v1=A"},
		"a BOM":         {oneImage().with(tree{"index.json": "\ufeff" + index}), "app:v1=A"},
		"UTF-16":        {oneImage().with(tree{"index.json": wide}), "app:v1=A"},
		"CRLF":          {oneImage().with(tree{"index.json": strings.ReplaceAll(index, "\n", "\r\n")}), "app:v1=A"},
		"other entries": {oneImage().with(tree{"index.json": strings.Replace(index, "[", `[{"mediaType":"application/xml","digest":"md5:0"},`, 1)}), "app:v1=A"},
	} {
		for form, config := range c.files.forms(t) {
			if got := describe(t, config); got != c.want {
				t.Errorf("%s, %s:\n got %s\nwant %s", name, form, got, c.want)
			}
		}
	}
	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "pontoon-import-*")); len(left) > 0 {
		t.Errorf("left behind: %q", left)
	}
}

func TestExplicitNameOverridesLayout(t *testing.T) {
	c := oneImage().folder(t)
	c.Repository, c.Tag = "other", "v9"
	if got := describe(t, c); got != "other:v9=A" {
		t.Errorf("got %s", got)
	}
	c.Path = listing([]string{"A"}, []string{"B"}).folder(t).Path
	if got := describe(t, c); !strings.Contains(got, "lists 2") {
		t.Errorf("one tag for two images: %s", got)
	}
}

func TestInvalidLayoutIsRejectedWithReason(t *testing.T) {
	whole := oneImage().with(tree{"z": strings.Repeat("z", 5000)}).tar(t)
	corrupted := gzipped(whole)
	corrupted[len(corrupted)-6] ^= 1
	for wantText, c := range map[string]Config{
		"docker-archive:FILE":   file(t, tree{"manifest.json": "[]", "abc/layer.tar": ""}.tar(t)),
		"dir:FOLDER":            tree{"manifest.json": "{}", "version": "1.1"}.folder(t),
		"distribution storage":  tree{"docker/registry/v2/blobs/x": ""}.folder(t),
		"no OCI layout found":   tree{"readme": ""}.folder(t),
		"lists no image":        tree{"index.json": `{"manifests":null}`}.folder(t),
		"expected an OCI index": tree{"index.json": ``}.folder(t),
		"manifests[0]: digest":  tree{"index.json": `{"manifests":[{"digest":"sha256:../../../secret"}]}`}.folder(t),
		"is empty":              piped(nil),
		"xzcat":                 file(t, []byte("\xfd7zXZ\x00")),
		"bzcat":                 file(t, []byte("BZh9")),
		"zip file":              file(t, []byte("PK\x03\x04")),
		"PowerShell":            file(t, []byte("\xff\xfeb\x00")),
		"not its index.json":    file(t, []byte(oneImage()["index.json"])),
		"is damaged":            file(t, bytes.Repeat([]byte("text"), 1000)),
		"truncated":             file(t, whole[:len(whole)-3000]),
		"is truncated":          piped(whole[:len(whole)-3000]),
		"invalid checksum":      file(t, corrupted),
		"set TMPDIR":            piped(gzipped(tree{}.tar(t, &tar.Header{Name: "vast", Size: 1 << 62}))),
	} {
		if got := describe(t, c); !strings.HasPrefix(got, "refused") || !strings.Contains(got, wantText) {
			t.Errorf("got %s, want a refusal with %q", got, wantText)
		}
	}
}

func TestNoAccessOutsideTheLayout(t *testing.T) {
	outside := t.TempDir()
	t.Setenv("TMPDIR", filepath.Join(outside, "tmp"))
	must(t, os.Mkdir(os.TempDir(), 0o755))
	secret := filepath.Join(outside, "secret")
	must(t, os.WriteFile(secret, []byte("A"), 0o600))
	climb := strings.Repeat("../", 20) + secret
	for name, files := range map[string]tree{
		"an absolute link": {blobName("A"): "->" + secret}, "a link that climbs": {blobName("A"): "->" + climb},
		"a circle": {blobName("A"): "->../../x", "x": "->" + blobName("A")},
	} {
		for form, c := range oneImage().with(files).forms(t) {
			if got := describe(t, c); !strings.HasPrefix(got, "app:v1=") || !strings.Contains(got, "link") {
				t.Errorf("%s, %s: %s", name, form, got)
			}
		}
	}
	for wantText, h := range map[string]*tar.Header{
		"outside the archive": {Typeflag: tar.TypeLink, Linkname: climb}, "regular file": {Typeflag: tar.TypeFifo}, "got a folder": {Typeflag: tar.TypeDir},
	} {
		h.Name = blobName("A")
		if got := describe(t, file(t, oneImage().tar(t, h))); !strings.Contains(got, wantText) {
			t.Errorf("got %s, want %q", got, wantText)
		}
	}
	hostile := oneImage().with(tree{"../planted": "x", outside + "/planted": "x", "a": "->" + outside, "a/planted": "x", "../index.json": "{}"})
	if got := describe(t, piped(gzipped(hostile.tar(t)))); got != "app:v1=A" {
		t.Errorf("beside hostile names: %s", got)
	}
	if _, err := os.Lstat(filepath.Join(outside, "planted")); err == nil {
		t.Error("an archive has written outside")
	}

	c := oneImage().folder(t)
	must(t, os.Remove(filepath.Join(c.Path, blobName("A"))))
	must(t, syscall.Mkfifo(filepath.Join(c.Path, blobName("A")), 0o600))
	if got := describe(t, c); !strings.Contains(got, "regular file") {
		t.Errorf("a named pipe: %s", got)
	}
}

func TestABlobIsReadFromAnOffsetThroughAHardLink(t *testing.T) {
	l, err := Open(t.Context(), file(t, oneImage().with(tree{"first": "0123456789"}).tar(t, &tar.Header{Name: blobName("0123456789"), Typeflag: tar.TypeLink, Linkname: "./first"})))
	must(t, err)
	defer l.Close()
	in, err := l.OpenBlob(t.Context(), "app", sum("0123456789"), 7)
	must(t, err)
	if got, err := io.ReadAll(in); string(got) != "789" || err != nil || in.Close() != nil {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := l.OpenBlob(t.Context(), "app", sum("other"), 0); !transfer.Absent(err) {
		t.Errorf("a blob that is not there: %v", err)
	}
}
