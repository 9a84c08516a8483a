package bucket

import (
	"context"
	"fmt"
	"os"

	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/blobs/azure"
)

// credentials holds everything that Renew can replace, for comparisons.
type credentials struct {
	accessKey, secretKey, sessionToken string
	accountKey                         string
	principal                          azure.Credentials
	serviceAccount                     string
	keyFile                            reread.Sum
	// external is true if the driver finds its credentials itself, so that they can change although the others are equal.
	external bool
}

func (c Config) credentials() credentials {
	switch c.Driver {
	case "azure":
		return credentials{accountKey: c.Azure.AccountKey, principal: c.Azure.Credentials}
	case "gcs":
		out := credentials{serviceAccount: c.GCS.Credentials, external: c.GCS.Credentials+c.GCS.KeyFile == ""}
		if info, err := os.Stat(c.GCS.KeyFile); err == nil && info.Mode().IsRegular() { // only the driver may read a pipe
			out.keyFile.Changed([]string{c.GCS.KeyFile})
		}
		return out
	}
	return credentials{
		accessKey:    c.S3.AccessKey,
		secretKey:    c.S3.SecretKey,
		sessionToken: c.S3.SessionToken,
		external:     c.S3.AccessKey == "",
	}
}

// withCredentials returns c with the credentials of from. Another path of the key file needs a restart, because only the first
// path is watched.
func (c Config) withCredentials(from Config) Config {
	c.S3.AccessKey, c.S3.SecretKey, c.S3.SessionToken = from.S3.AccessKey, from.S3.SecretKey, from.S3.SessionToken
	c.Azure.AccountKey, c.Azure.Credentials = from.Azure.AccountKey, from.Azure.Credentials
	if c.GCS.KeyFile == from.GCS.KeyFile {
		c.GCS.Credentials = from.GCS.Credentials
	}
	return c
}

// Renew switches to the credentials in c after checking that the bucket accepts them, and reports whether they changed. It
// ignores all other settings, and a c for another driver. Running requests keep the old credentials. If c has no credentials,
// Renew reloads those that the driver finds itself. On error, nothing changes.
func (b *Bucket) Renew(ctx context.Context, c Config) (changed bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.setCredentials == nil || c.Driver != b.config.Driver {
		return false, nil
	}
	next := b.config.withCredentials(c)
	wanted := next.credentials()
	changed = wanted != b.inUse
	if !changed && !wanted.external {
		return false, nil
	}
	if err := tryCredentials(ctx, next); err != nil {
		return false, err
	}
	if err := b.setCredentials(ctx, next); err != nil {
		return false, err
	}
	b.config, b.inUse = next, wanted
	return changed, nil
}

func tryCredentials(ctx context.Context, c Config) error {
	const minMemory = 8 << 20 // nothing is written
	c.S3.Memory, c.Azure.Memory, c.GCS.Memory, c.Repeated = minMemory, minMemory, minMemory, nil
	trial, err := Open(ctx, c)
	if err != nil {
		return err
	}
	defer func() { _ = trial.Close() }() // only used for the check
	if err := trial.Check(ctx); err != nil {
		return fmt.Errorf("the old credentials remain in use, because the store rejected the new ones: %w", err)
	}
	return nil
}
