package setup

import (
	"errors"
	"path/filepath"
	"strings"
)

// Store describes an S3 bucket or a shared directory.
type Store struct {
	// These fields configure an S3 bucket.
	Bucket, Region, Endpoint, EndpointCA string
	AccessKey, SecretKey, SecretKeyFile  string
	// Mount is a shared directory that is used instead of a bucket.
	Mount string
}

// StoreSection is a store with its section in the configuration.
type StoreSection struct {
	*Store
	// Name is the name of the section, and CAFile the name of the copy of EndpointCA.
	Name, CAFile string
	// flagPrefix is the beginning of the names of the store's flags.
	flagPrefix string
}

// Stores returns the primary store, followed by the replica if one of its flags is set.
func (p *Plan) Stores() []StoreSection {
	stores := []StoreSection{{&p.Store, "storage", "store-ca.crt", "--"}}
	if p.Replica != (Store{}) {
		stores = append(stores, StoreSection{&p.Replica, "replica", "replica-ca.crt", "--replica-"})
	}
	return stores
}

// Mounts returns the shared directories that the nodes need.
func (p *Plan) Mounts() (mounts []string) {
	for _, s := range p.Stores() {
		if s.Mount != "" {
			mounts = append(mounts, s.Mount)
		}
	}
	return mounts
}

// flags gives the store's prefix to the flag names in text, which are written as for the primary store.
func (s StoreSection) flags(text string) string { return strings.ReplaceAll(text, "--", s.flagPrefix) }

// requirements maps each of the store's flags that can be required to whether it is missing.
func (s StoreSection) requirements() map[string]bool {
	return map[string]bool{
		s.flags("--bucket or --mount"):    s.Bucket == "" && s.Mount == "",
		s.flags("--region or --endpoint"): s.Bucket != "" && s.Region == "" && s.Endpoint == "",
		s.flags("--access-key"):           s.AccessKey == "" && s.SecretKeyFile != "",
		s.flags("--secret-key-file"):      s.AccessKey != "" && s.SecretKeyFile == "" && s.SecretKey == "",
	}
}

func (p *Plan) checkStores() (err error) {
	for _, s := range p.Stores() {
		err = errors.Join(err, s.check())
	}
	return err
}

func (s StoreSection) check() error {
	switch {
	case s.Mount == "":
		return flagError(s.flags("--bucket"), checkBucket(s.Bucket))
	case s.Bucket+s.Region+s.Endpoint+s.EndpointCA+s.AccessKey != "":
		return errors.New(s.flags("--mount cannot be used with the bucket flags: choose one location for the layers"))
	case strings.HasPrefix(filepath.Clean(s.Mount)+"/", "/var/lib/pontoon/"):
		return errors.New(s.flags("--mount is inside the data directory, which is emptied when a node is replaced: choose another location, such as /srv/pontoon"))
	}
	return flagError(s.flags("--mount"), checkPath(s.Mount))
}

// storeFiles returns the CA certificates of the object stores, and the systemd drop-in for the shared directories.
func (p *Plan) storeFiles() (files []file, err error) {
	for _, s := range p.Stores() {
		if s.EndpointCA == "" {
			continue
		}
		content, err := readAuthority(s.EndpointCA)
		if err != nil {
			return nil, flagError(s.flags("--endpoint-ca"), err)
		}
		files = append(files, file{s.CAFile, content, true})
	}
	if len(p.Mounts()) == 0 {
		return files, nil
	}
	content, err := p.render(mountFile)
	return append(files, file{mountFile, content, true}), err
}
