// Package crypt encrypts backups in the age format (https://age-encryption.org/v1), which the age program also reads.
//
// # Guarantees
//
//   - Everything is encrypted to the nodes' key and to at least one key that the nodes do not have.
//   - Data that is not encrypted is read as it is, so an archive may hold both kinds.
//   - Errors never contain a secret key.
//
// # Non-guarantees
//
//   - Names, sizes and times of objects are not hidden.
//   - The writer is not authenticated. Anyone who can write to an archive can add plain objects, or objects that are
//     encrypted to a public key.
//   - Encrypting the same bytes twice gives different results. Compare the decrypted bytes.
package crypt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"github.com/pontoon-registry/pontoon/blobs"
)

// magic starts every age file. No plain backup starts with it: those are zstd, gzip, JSON or tar.
const magic = "age-encryption.org/v1\n"

var (
	// ErrNoKey means that none of the available keys decrypts the data.
	ErrNoKey = errors.New("is encrypted")
	// ErrDamaged means that encrypted data is truncated or modified. It wraps blobs.ErrCorrupt.
	ErrDamaged = fmt.Errorf("the encrypted data is damaged: %w", blobs.ErrCorrupt)
)

// Keys encrypts and decrypts backups. The zero value encrypts nothing and reads only plain data. It is safe for concurrent
// use.
type Keys struct {
	// Identities are the secret keys that decrypt.
	Identities []age.Identity
	// Advice ends the message of ErrNoKey. It says how to supply the right key.
	Advice string
	// OnPlain, if not nil, is called with the name of each object or file that is read and is not encrypted. Calls may be
	// concurrent.
	OnPlain func(name string)

	recipients []age.Recipient
}

// Encrypts reports whether k encrypts what is written.
func (k Keys) Encrypts() bool { return len(k.recipients) > 0 }

// Encrypt returns a writer that encrypts to w. Closing it writes the last block and does not close w. It fails unless
// k.Encrypts.
func (k Keys) Encrypt(w io.Writer) (io.WriteCloser, error) { return age.Encrypt(w, k.recipients...) }

// IsEncrypted reports whether r starts like an age file.
func IsEncrypted(r io.ReaderAt) bool {
	start := make([]byte, len(magic))
	n, _ := r.ReadAt(start, 0) // the caller's next read reports an error
	return string(start[:n]) == magic
}

// Decrypt returns the plain content of the named object.
func (k Keys) Decrypt(name string, stored []byte) ([]byte, error) {
	if !IsEncrypted(bytes.NewReader(stored)) {
		k.notePlain(name)
		return stored, nil
	}
	r, size, err := k.DecryptAt(name, bytes.NewReader(stored), int64(len(stored)))
	if err != nil {
		return nil, err
	}
	plain := make([]byte, size)
	if _, err := io.ReadFull(io.NewSectionReader(r, 0, size), plain); err != nil {
		return nil, fmt.Errorf("decrypt %s: %w", name, err)
	}
	return plain, nil
}

// DecryptAt returns the plain content of the named file, and its size. The reader returns only authenticated bytes.
func (k Keys) DecryptAt(name string, stored io.ReaderAt, size int64) (io.ReaderAt, int64, error) {
	if !IsEncrypted(stored) {
		k.notePlain(name)
		return stored, size, nil
	}
	if len(k.Identities) == 0 {
		return nil, 0, fmt.Errorf("%s %w, and no key is available: %s", name, ErrNoKey, k.Advice)
	}
	r, size, err := age.DecryptReaderAt(stored, size, k.Identities...)
	if _, noMatch := errors.AsType[*age.NoIdentityMatchError](err); noMatch {
		return nil, 0, fmt.Errorf("%s %w to other keys than the available ones, or its header is damaged: %s", name, ErrNoKey, k.Advice)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("decrypt %s: %w: %w", name, ErrDamaged, quoted{err})
	}
	return plainReader{r}, size, nil
}

func (k Keys) notePlain(name string) {
	if k.OnPlain != nil {
		k.OnPlain(name)
	}
}

// quoted shortens and quotes an error of package age, which may contain stored bytes. It hides the cause, so that a truncated
// file is not mistaken for io.EOF.
type quoted struct{ cause error }

func (q quoted) Error() string { return fmt.Sprintf("%.200q", q.cause.Error()) }

// plainReader marks the errors of a decrypting reader as ErrDamaged.
type plainReader struct{ io.ReaderAt }

func (p plainReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := p.ReaderAt.ReadAt(b, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", ErrDamaged, quoted{err})
	}
	return n, err
}

// Archive returns an archive that encrypts what it puts into stored, and decrypts what it gets. List reports the stored
// sizes. The limit blobs.MaxArchived applies to the encrypted object, which is up to 64 KiB larger.
func (k Keys) Archive(stored blobs.Archive) blobs.Archive { return &archive{stored, k} }

type archive struct {
	blobs.Archive
	keys Keys
}

// Put implements blobs.Archive.
func (a *archive) Put(ctx context.Context, name string, body []byte) error {
	if !a.keys.Encrypts() {
		return a.Archive.Put(ctx, name, body)
	}
	var stored bytes.Buffer
	stored.Grow(len(body) + len(body)/4096 + 4096)
	w, err := a.keys.Encrypt(&stored)
	if err == nil {
		_, err = w.Write(body)
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		return fmt.Errorf("encrypt %s: %w", name, err)
	}
	return a.Archive.Put(ctx, name, stored.Bytes())
}

// Get implements blobs.Archive.
func (a *archive) Get(ctx context.Context, name string) ([]byte, error) {
	stored, err := a.Archive.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	return a.keys.Decrypt(name, stored)
}
