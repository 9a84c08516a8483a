package reread

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestChangesAreDetectedByContent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	save := func(text string) {
		if err := errors.Join(os.WriteFile(path, []byte(text), 0o600), os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0))); err != nil {
			t.Fatal(err)
		}
	}
	save("one\n")
	f, err := Load(path, Secret, 0, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var sum Sum
	has := func(want string, usable bool) {
		t.Helper()
		if !sum.Changed([]string{path}) || sum.Changed([]string{path}) {
			t.Error("the change is not seen exactly once")
		}
		if f.Value() != want || (f.Problem() == nil) != usable {
			t.Errorf("got %q, %v; want %q", f.Value(), f.Problem(), want)
		}
	}
	has("one", true)
	save("two\n") // the same size, time and inode
	has("two", true)
	for _, text := range []string{"\n", "<no value>\n", ""} {
		save(text)
		has("two", false)
	}
	os.Remove(path)
	has("two", false)
	syscall.Mkfifo(path, 0o600)
	has("two", false)
	os.Remove(path)
	save("\xff\xfe3\x00\r\x00\n\x00")
	has("3", true)
}
