package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
)

// Store describes a bucket or a shared directory.
type Store struct {
	// Driver is "azure" or "gcs", or for S3 "s3" or empty. Account is the name of an Azure storage account.
	Driver, Account string
	// These fields configure a bucket. The secret key is an S3 secret key or an Azure account key. For Google Cloud Storage,
	// SecretKeyFile names a JSON key, which is copied.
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

// Stores returns the primary store, followed by the marker location and the replica if one of their flags is set.
func (p *Plan) Stores() []StoreSection {
	stores := []StoreSection{{&p.Store, "storage", "store-ca.crt", "--"}}
	if p.Marker != (Store{}) {
		stores = append(stores, StoreSection{&p.Marker, "marker", "marker-ca.crt", "--marker-"})
	}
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

// Drivers lists the values of Store.Driver, for messages.
const Drivers = "s3, azure or gcs"

var checkDriver = oneOf("s3", "azure", "gcs")

func (s *Store) isS3() bool { return s.Driver == "" || s.Driver == "s3" }

// splitBucket splits a name such as gs://layers into a driver and a bucket. The driver is empty if there is no known scheme.
func splitBucket(text string) (driver, name string) {
	for scheme, driver := range map[string]string{"s3://": "s3", "azure://": "azure", "gs://": "gcs"} {
		if name, ok := strings.CutPrefix(text, scheme); ok {
			return driver, name
		}
	}
	return "", text
}

// deriveDriver moves the scheme of Bucket to Driver. A scheme that contradicts Driver stays, so that check rejects it.
func (s *Store) deriveDriver() {
	if driver, name := splitBucket(s.Bucket); driver != "" && (s.Driver == "" || s.Driver == driver) {
		s.Driver, s.Bucket = driver, name
	}
}

// KeyFile returns the name of the copy of the JSON key for Google Cloud Storage.
func (s StoreSection) KeyFile() string { return s.Name + "-key.json" }

// flags gives the store's prefix to the flag names in text, which are written as for the primary store.
func (s StoreSection) flags(text string) string { return strings.ReplaceAll(text, "--", s.flagPrefix) }

// requirements maps each of the store's flags that can be required to whether it is missing.
func (s StoreSection) requirements() map[string]bool {
	return map[string]bool{
		s.flags("--bucket or --mount"):    s.Bucket == "" && s.Mount == "",
		s.flags("--region or --endpoint"): s.isS3() && s.Bucket != "" && s.Region == "" && s.Endpoint == "",
		s.flags("--access-key"):           s.isS3() && s.AccessKey == "" && s.SecretKeyFile != "",
		s.flags("--account"):              s.Driver == "azure" && s.Account == "" && s.Mount == "",
		s.flags("--secret-key-file"):      s.isS3() && s.AccessKey != "" && s.SecretKeyFile == "" && s.SecretKey == "",
	}
}

func (p *Plan) checkStores() (err error) {
	if p.Marker != (Store{}) && (!p.isS3() || p.Mount != "") {
		return errors.New("only an S3 service can need a marker location: remove the flags that begin with --marker-")
	}
	for _, s := range p.Stores() {
		err = errors.Join(err, s.check())
	}
	return err
}

func (s StoreSection) check() error {
	switch {
	case s.Driver != "" && checkDriver(s.Driver) != nil:
		return flagError(s.flags("--driver"), checkDriver(s.Driver))
	case !s.isS3() && s.Region+s.AccessKey != "":
		return errors.New(s.flags("--region and --access-key apply only to S3: remove them, and give a key with --secret-key-file"))
	case s.Driver != "azure" && s.Account != "":
		return errors.New(s.flags("--account needs --driver azure"))
	case s.Mount == "":
		return flagError(s.flags("--bucket"), checkBucket(s.Bucket))
	case s.Driver+s.Bucket+s.Region+s.Endpoint+s.EndpointCA+s.AccessKey != "":
		return errors.New(s.flags("--mount cannot be used with the bucket flags: choose one location"))
	case strings.HasPrefix(filepath.Clean(s.Mount)+"/", "/var/lib/pontoon/"):
		return errors.New(s.flags("--mount is inside the data directory, which is emptied when a node is replaced: " +
			"choose another location, such as /srv/pontoon"))
	}
	return flagError(s.flags("--mount"), checkPath(s.Mount))
}

// storeFiles returns the CA certificates and key files of the object stores, and the systemd drop-in for the shared directories.
func (p *Plan) storeFiles() (files []file, err error) {
	for _, s := range p.Stores() {
		if s.Driver == "gcs" && s.SecretKeyFile != "" {
			content, err := readJSONKey(s.SecretKeyFile)
			if err != nil {
				return nil, flagError(s.flags("--secret-key-file"), err)
			}
			files = append(files, file{s.KeyFile(), content, true})
		}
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
	content, err := renderMounts(p.Mounts())
	return append(files, file{mountFile, content, true}), err
}

// readJSONKey reads a key file for Google Cloud Storage, and converts it to plain UTF-8.
func readJSONKey(path string) ([]byte, error) {
	content, err := readSecretFile(path)
	var key struct{ Type string }
	if err == nil && (json.Unmarshal(content, &key) != nil || key.Type == "") {
		err = fmt.Errorf("%s: expected the JSON key of a service account", path)
	}
	return content, err
}
