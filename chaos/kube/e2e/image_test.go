package e2e

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
)

// image assembles a container image from programs on this host.
type image struct {
	s     *shell
	layer bytes.Buffer
	tar   *tar.Writer
}

func (s *shell) newImage() *image {
	i := &image{s: s}
	i.tar = tar.NewWriter(&i.layer)
	i.add(tar.Header{Name: "tmp/", Mode: 0o1777}, nil)
	return i
}

func (i *image) add(header tar.Header, content []byte) {
	header.Size = int64(len(content))
	i.s.must(i.tar.WriteHeader(&header))
	_, err := i.tar.Write(content)
	i.s.must(err)
}

func (i *image) copy(from, to string) {
	content, err := os.ReadFile(from)
	i.s.must(err)
	i.add(tar.Header{Name: to, Mode: 0o755}, content)
}

// program adds a program from the PATH as /usr/bin/NAME, with its shared libraries.
func (i *image) program(source, name string) *image {
	path := i.s.lookPath(source)
	i.copy(path, "usr/bin/"+name)
	return i.libraries(path)
}

func (s *shell) lookPath(program string) string {
	path, err := exec.LookPath(program)
	if err != nil {
		s.t.Fatalf("%v: see .ci/install for the programs that the tests need", err)
	}
	return path
}

// libraries adds the dynamic linker and the shared libraries of a program.
func (i *image) libraries(path string) *image {
	file, err := elf.Open(path)
	i.s.must(err)
	defer file.Close()
	section := file.Section(".interp")
	if section == nil {
		return i // statically linked
	}
	data, err := section.Data()
	i.s.must(err)
	linker := strings.TrimRight(string(data), "\x00")
	i.copy(linker, linker[1:])
	for _, library := range regexp.MustCompile(`=> (/\S+)`).FindAllStringSubmatch(i.s.run("ldd "+quote(path)), -1) {
		i.copy(library[1], "usr/lib/"+filepath.Base(library[1]))
	}
	return i
}

func (i *image) busybox() *image {
	i.program("busybox", "busybox")
	for _, name := range strings.Fields(i.s.run("busybox --list")) {
		i.add(tar.Header{Name: "bin/" + name, Typeflag: tar.TypeSymlink, Linkname: "/usr/bin/busybox"}, nil)
	}
	return i
}

// pontoonImage returns an image with the layout and configuration that deploy/release uses.
func (s *shell) pontoonImage(program, name string) archive {
	return s.newImage().savePontoon(program, name)
}

func (i *image) savePontoon(program, name string) archive {
	i.program(program, "pontoon")
	i.add(tar.Header{Name: "etc/pontoon/config.yml", Mode: 0o644}, []byte("version: 0.1\nhttp:\n  addr: :5000\n"))
	i.add(tar.Header{Name: "var/lib/pontoon/", Mode: 0o700, Uid: 65532, Gid: 65532}, nil)
	return i.save(name, `"User": "65532:65532", "Entrypoint": ["/usr/bin/pontoon"], "Cmd": ["serve"]`)
}

// archive is an image in the format of `docker save`.
type archive struct {
	name    string
	content []byte
}

// sleeper is the configuration of an image that does nothing.
const sleeper = `"Cmd": ["sleep", "2147483647"]`

// save returns the image with the given fields in its configuration. If name has no tag, the tag is a hash of the image.
func (i *image) save(name, fields string) archive {
	i.s.must(i.tar.Close())
	config := fmt.Appendf(nil, `{"os": "linux", "architecture": %q, "rootfs": {"type": "layers", "diff_ids": ["sha256:%x"]},
		"config": {"Env": ["PATH=/usr/bin:/bin", "XDG_DATA_HOME=/var/lib"], %s}}`, runtime.GOARCH, sha256.Sum256(i.layer.Bytes()), fields)
	if !strings.Contains(name, ":") {
		name = fmt.Sprintf("%s:h%.6x", name, sha256.Sum256(config))
	}
	outer := &image{s: i.s}
	outer.tar = tar.NewWriter(&outer.layer)
	outer.add(tar.Header{Name: "manifest.json", Mode: 0o644}, fmt.Appendf(nil, `[{"Config": "config.json", "RepoTags": [%q], "Layers": ["layer.tar"]}]`, name))
	outer.add(tar.Header{Name: "config.json", Mode: 0o644}, config)
	outer.add(tar.Header{Name: "layer.tar", Mode: 0o644}, i.layer.Bytes())
	i.s.must(outer.tar.Close())
	return archive{name, outer.layer.Bytes()}
}
