package meta

import (
	"cmp"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A scanner's package list is a blob that belongs to reports instead of a repository, so it counts toward no quota and /v2/ does
// not serve it. Backups, the replica and the scrub treat it like a layer. The next scan replaces a lost list, so View.NeededBy
// omits it, and its absence does not stop a restore.

const rangePackageList byte = 0xcd // digest blob, digest manifest, name scanner -> nothing: the report needs the blob

// packageListFeature declares the command and the key range of scanners' package lists.
var packageListFeature = feature{
	commands: []commandSpec{command(version11, nodesOnly, withContents(uploads.putPackageList))},
	ranges:   []keyRange{{rangePackageList, "package list", restoreKeep}},
}

func packageListKey(image Digest, report *metav1.Report) []byte {
	return addName(append(digestKey(nil, rangePackageList, Digest(report.GetPackages())), image...), report.GetScanner())
}

// StoresPackageLists reports whether the cluster's version supports PutPackageList.
func (v *View) StoresPackageLists() bool { return v.system.GetVersion() >= version11 }

// putPackageList makes a blob the package list of a report. If the report has been deleted, the blob is left to garbage collection.
func (t uploads) putPackageList(c *metav1.PutPackageList) (*metav1.Result, error) {
	image, imageErr := UnpackDigest(c.GetImage())
	list, listErr := UnpackDigest(c.GetDigest())
	if err := cmp.Or(imageErr, listErr, checkName(metav1.Noun_NOUN_SCANNER, "name of the scanner", c.GetScanner())); err != nil {
		return nil, err
	}
	if c.GetUpload() != "" {
		if err := t.commitPackageList(list, c); err != nil {
			return nil, err
		}
	}
	if blob := t.tx.blob(list); blob == nil || blob.GetLost() {
		return nil, unknown(metav1.Noun_NOUN_BLOB, "blob %s: not found", list)
	}
	report := t.tx.report(image, c.GetScanner())
	if report == nil {
		return nil, nil
	}
	t.tx.releasePackageList(image, report)
	report.Packages = list.Bytes()
	t.tx.putEmpty(packageListKey(image, report))
	t.tx.put(reportKey(nil, rangeReport, image, c.GetScanner()), report)
	return nil, nil
}

// commitPackageList makes an uploaded object the blob's content. The upload must still be open (GC-2).
func (t uploads) commitPackageList(list Digest, c *metav1.PutPackageList) error {
	u, err := t.uploadOf(c.GetUpload(), "")
	if err != nil {
		return err
	}
	if u.GetOutcome() != metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED {
		return noUpload(c.GetUpload())
	}
	if err := t.tx.checkKey(u.GetStore(), c.GetUpload(), "", c.GetKey()); err != nil {
		return err
	}
	copies, err := t.tx.regionStores().acceptCopies(c.GetCopies())
	if err != nil {
		return err
	}
	t.tx.relocate(list, t.tx.blob(list), &metav1.Blob{Size: c.GetSize(), Store: u.GetStore(), Key: c.GetKey(), Copies: copies})
	t.endUpload(c.GetUpload(), u, metav1.UploadOutcome_UPLOAD_OUTCOME_COMMITTED, uploadEnd{})
	return nil
}

func (t *change) releasePackageList(image Digest, report *metav1.Report) {
	if len(report.GetPackages()) > 0 {
		t.del(packageListKey(image, report))
	}
}
