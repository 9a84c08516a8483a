package crypt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"
	"golang.org/x/text/encoding/unicode"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

const name = "pontoon-backup/c/object"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newKeys returns the keys of a node, and those of an operator who has only the offline key.
func newKeys() (node, offline Keys) {
	own, other := must(age.GenerateX25519Identity()), must(age.GenerateX25519Identity())
	return must(ForNode([]age.Identity{own}, []age.Recipient{other.Recipient()})), Keys{Identities: []age.Identity{other}}
}

func TestEitherKeyDecryptsAndNoOtherDoes(t *testing.T) {
	node, offline := newKeys()
	stranger, _ := newKeys()
	for _, size := range []int{0, 1, 64 << 10, blobs.MaxArchived - 64<<10} {
		stored, body := mem.New(0).Archive(), bytes.Repeat([]byte("s"), size)
		if err := node.Archive(stored).Put(t.Context(), name, body); err != nil {
			t.Fatal(err)
		}
		if raw := must(stored.Get(t.Context(), name)); !bytes.HasPrefix(raw, []byte(magic)) || bytes.Contains(raw, []byte("ssssssss")) {
			t.Errorf("%d bytes are stored in plain text", size)
		}
		for _, keys := range []Keys{node, offline} {
			if got, err := keys.Archive(stored).Get(t.Context(), name); err != nil || !bytes.Equal(got, body) {
				t.Errorf("got %d bytes of %d: %v", len(got), size, err)
			}
		}
		for _, keys := range []Keys{stranger, {}} {
			if _, err := keys.Archive(stored).Get(t.Context(), name); !errors.Is(err, ErrNoKey) {
				t.Errorf("without the key: %v", err)
			}
		}
	}
	if err := node.Archive(mem.New(0).Archive()).Put(t.Context(), name, make([]byte, blobs.MaxArchived)); err == nil {
		t.Error("stored an object that is too large to read")
	}
}

func TestPlainObjectsAreReadAndReported(t *testing.T) {
	keys, _ := newKeys()
	var plain []string
	keys.OnPlain = func(name string) { plain = append(plain, name) }
	stored := mem.New(0).Archive()
	if err := errors.Join(Keys{}.Archive(stored).Put(t.Context(), name, []byte("x")), keys.Archive(stored).Put(t.Context(), name+"2", []byte("x"))); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{name, name + "2"} {
		if got, err := keys.Archive(stored).Get(t.Context(), name); err != nil || string(got) != "x" {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
	if !slices.Equal(plain, []string{name}) {
		t.Errorf("reported %q", plain)
	}
}

func TestDamageIsDetected(t *testing.T) {
	keys, _ := newKeys()
	stored := mem.New(0).Archive()
	if err := keys.Archive(stored).Put(t.Context(), name, []byte("some rows")); err != nil {
		t.Fatal(err)
	}
	raw := must(stored.Get(t.Context(), name))
	for i := len(magic); i < len(raw); i++ {
		if _, err := keys.Decrypt(name, raw[:i]); !errors.Is(err, ErrDamaged) {
			t.Errorf("truncated to %d bytes: %v", i, err)
		}
		changed := bytes.Clone(raw)
		changed[i] ^= 1
		if _, err := keys.Decrypt(name, changed); !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNoKey) {
			t.Errorf("byte %d changed: %v", i, err)
		}
	}
}

// lossyArchive loses the response to its first Put.
type lossyArchive struct {
	blobs.Archive
	lost bool
}

func (a *lossyArchive) Put(ctx context.Context, name string, body []byte) error {
	if err := a.Archive.Put(ctx, name, body); err != nil || a.lost {
		return err
	}
	a.lost = true
	return fmt.Errorf("%w: %w", blobs.ErrUnavailable, syscall.ECONNRESET)
}

type noWatcher struct{ blobs.Watcher }

func (noWatcher) Repeated(string) {}

func TestRetriedPutSucceeds(t *testing.T) {
	keys, _ := newKeys()
	for _, archive := range []blobs.Archive{
		keys.Archive(blobs.RetryArchive(&lossyArchive{Archive: mem.New(0).Archive()}, noWatcher{})),
		blobs.RetryArchive(keys.Archive(&lossyArchive{Archive: mem.New(0).Archive()}), noWatcher{}),
	} {
		if err := archive.Put(t.Context(), name, []byte("x")); err != nil {
			t.Error(err)
		}
		if err := archive.Put(t.Context(), name, []byte("y")); !errors.Is(err, blobs.ErrExists) {
			t.Errorf("second put: %v", err)
		}
	}
}

func TestIdentityFilesAsPeopleSaveThem(t *testing.T) {
	file, recipient, err := GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	secret := strings.Split(file, "\n")[1]
	crlf := strings.ReplaceAll(file, "\n", "\r\n")
	for text, problem := range map[string]string{
		file: "", crlf: "", "\ufeff" + crlf: "", secret: "", "  " + strings.ToLower(secret) + " \n\n": "", "Public key: " + recipient + "\n" + file: "",
		must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)): "",
		"":                                      "has no secret key",
		recipient:                               "not only the public key",
		secret[:len(secret)-1]:                  "mistyped or truncated",
		magic + "-> scrypt":                     "is itself encrypted",
		"-----BEGIN AGE ENCRYPTED FILE-----\n":  "is itself encrypted",
		"-----BEGIN OPENSSH PRIVATE KEY-----\n": "SSH keys",
	} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadIdentities(path)
		if problem == "" && (err != nil || fmt.Sprint(got) != "["+secret+"]") {
			t.Errorf("%q: %v", text, err)
		}
		if problem != "" && (err == nil || !strings.Contains(err.Error(), problem) || strings.Contains(err.Error(), secret[16:40])) {
			t.Errorf("%q: got %v, expected %q", text, err, problem)
		}
	}
}

func TestNodesNeedAnOfflineRecipient(t *testing.T) {
	first, second := must(age.GenerateX25519Identity()), must(age.GenerateX25519Identity())
	hybrid := must(age.GenerateHybridIdentity())
	for problem, offline := range map[string][]age.Recipient{
		"no recipient is an offline key": {second.Recipient()},
		"post-quantum":                   {hybrid.Recipient()},
	} {
		if _, err := ForNode([]age.Identity{first, second}, offline); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("got %v, expected %q", err, problem)
		}
	}
}
