package scan

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	cdx "github.com/CycloneDX/cyclonedx-go"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// trivyPackage is an entry of the list that Trivy prints with --list-all-pkgs.
type trivyPackage struct {
	Name, Version, Release          string
	Epoch                           int
	SrcName, SrcVersion, SrcRelease string
	Identifier                      struct{ PURL string }
	Repository                      optional[struct{ Class string }]
	Licenses                        []string
}

// isValid accepts a package without a name, such as the main module of some Go programs, because it must not fail the scan.
func (trivyPackage) isValid() bool { return true }

// fullVersion returns the version as the package manager and Trivy's vulnerabilities write it.
func (p trivyPackage) fullVersion() string {
	version := p.Version
	if p.Release != "" {
		version += "-" + p.Release
	}
	if p.Epoch != 0 {
		version = fmt.Sprint(p.Epoch, ":", version)
	}
	return version
}

// sourceProperties names the source package as Trivy's own CycloneDX documents do. It returns nil if there is none.
func (p trivyPackage) sourceProperties() *[]cdx.Property {
	if p.SrcName == "" {
		return nil
	}
	return &[]cdx.Property{
		{Name: "aquasecurity:trivy:SrcName", Value: p.SrcName},
		{Name: "aquasecurity:trivy:SrcVersion", Value: p.SrcVersion},
		{Name: "aquasecurity:trivy:SrcRelease", Value: p.SrcRelease},
	}
}

func comparePackages(a, b trivyPackage) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.fullVersion(), b.fullVersion()),
		strings.Compare(a.Identifier.PURL, b.Identifier.PURL), slices.Compare(a.Licenses, b.Licenses))
}

// encodePackages returns a CycloneDX document, or nil if there is no package. It has neither a date nor the image's name, so a
// rescan stores nothing, and images with the same packages share one blob.
func encodePackages(all []trivyPackage) ([]byte, error) {
	slices.SortFunc(all, comparePackages)
	var components []cdx.Component
	for i, p := range all {
		if p.Name == "" || (i > 0 && comparePackages(all[i-1], p) == 0) {
			continue
		}
		c := cdx.Component{Type: cdx.ComponentTypeLibrary, Name: p.Name, Version: p.fullVersion(), PackageURL: p.Identifier.PURL}
		c.Properties = p.sourceProperties()
		var licenses cdx.Licenses
		for _, name := range p.Licenses {
			licenses = append(licenses, cdx.LicenseChoice{License: &cdx.License{Name: name}})
		}
		if len(licenses) > 0 {
			c.Licenses = &licenses
		}
		components = append(components, c)
	}
	if len(components) == 0 {
		return nil, nil
	}
	var out bytes.Buffer
	bom := &cdx.BOM{BOMFormat: cdx.BOMFormat, SpecVersion: cdx.SpecVersion1_5, Version: 1, Components: &components}
	err := cdx.NewBOMEncoder(&out, cdx.BOMFileFormatJSON).SetEscapeHTML(false).Encode(bom)
	return out.Bytes(), err
}

// storePackages makes list the package list of an image's report. It writes the blob only if the store lacks it (SCAN-12).
func (p *pipeline) storePackages(ctx context.Context, image meta.Digest, list []byte) error {
	health.Allow(ctx, p.Timeout)
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	sum := sha256.Sum256(list)
	d, err := meta.PackDigest(meta.SHA256, sum[:])
	if err != nil {
		return err
	}
	var (
		supported, linked bool
		epoch             string
		blob              *metav1.Blob
	)
	err = p.view(ctx, func(v *meta.View) (err error) {
		system, systemErr := v.System()
		report, reportErr := v.Report(image, p.Name)
		supported, epoch, linked = v.StoresPackageLists(), system.GetEpoch(), meta.Digest(report.GetPackages()) == d
		blob, err = v.BlobLocation(d)
		return cmp.Or(systemErr, reportErr, ignoreNotFound(err))
	})
	if err != nil || !supported {
		return err
	}
	put := &metav1.PutPackageList{Image: image.Bytes(), Scanner: p.Name, Digest: d.Bytes(), Size: int64(len(list))}
	if p.lacks(ctx, blob) {
		attempt, end := p.Attempts.Begin()
		defer end()
		name := blobs.Name{Epoch: epoch, Upload: job.NewID(), Attempt: attempt}
		put.Upload = name.Upload
		if put.Key, err = p.upload(ctx, name, list); err != nil {
			return fmt.Errorf("store the package list: %w", err)
		}
		if p.Replicate != nil {
			if put.Copies, err = p.Replicate(ctx, &metav1.CopiedBlob{Digest: put.Digest, Size: put.Size, Key: put.Key}); err != nil {
				return fmt.Errorf("copy the package list to another region: %w", err)
			}
		}
	} else if linked {
		return nil
	}
	return p.propose(ctx, &metav1.Command{Kind: &metav1.Command_PutPackageList{PutPackageList: put}})
}

// lacks reports whether a blob, which may be nil, is known to be missing from the store.
func (p *pipeline) lacks(ctx context.Context, blob *metav1.Blob) bool {
	if blob == nil || blob.GetStore() != p.StoreName {
		return true
	}
	_, err := p.Store.Stat(ctx, blob.GetKey())
	return errors.Is(err, blobs.ErrNotFound)
}

// upload opens an upload, which protects the object from garbage collection (GC-1), and writes content. After a failure, the
// upload expires.
func (p *pipeline) upload(ctx context.Context, name blobs.Name, content []byte) (key string, err error) {
	if err := p.Admit(ctx); err != nil {
		return "", err
	}
	open := &metav1.OpenCopies{Id: name.Upload, Store: p.StoreName}
	if err := p.propose(ctx, &metav1.Command{Kind: &metav1.Command_OpenCopies{OpenCopies: open}}); err != nil {
		return "", err
	}
	w, err := p.Store.Writer(ctx, blobs.Attempt{Name: name, Length: int64(len(content)), Last: true})
	if err != nil {
		return "", err
	}
	defer w.Abandon()
	if _, err := w.Write(content); err != nil {
		return "", err
	}
	progress, err := w.Close(ctx)
	if err != nil {
		return "", err
	}
	done, err := p.Store.Finish(ctx, name, progress)
	return done.Key, cmp.Or(err, p.Admit(ctx))
}
