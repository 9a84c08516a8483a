package drill

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const mistakesRepo = "team/app"

// ackedImage is an image whose push was acknowledged. The test keeps this record by reading the volumes, without asking Pontoon.
type ackedImage struct {
	tag   string
	acked time.Time
	// copies lists the volumes that had an intact copy of the layer at the last count.
	copies []volume
	// destroyed is set if the mistakes left no copy of the layer.
	destroyed bool
	// reverted is set if a mistake removed the image from the data directories.
	reverted bool
	// untraceable is set if the image is in no restorable backup either, so that Pontoon cannot know its name.
	untraceable bool
	// stranded is set if only the former site has the image.
	stranded bool
	// abandoned is set if the operator has given up the history with the image, and must push it again.
	abandoned bool
}

func (i *ackedImage) String() string { return mistakesRepo + ":" + i.tag }

func (i *ackedImage) layer() []byte { return harness.RandomBytes(i.tag, 2000) }

func (i *ackedImage) manifest() []byte {
	blob := harness.Describe("application/octet-stream", i.layer())
	return harness.Manifest{MediaType: harness.MediaManifest, Config: &blob, Layers: []harness.Descriptor{blob}}.Encode()
}

func (i *ackedImage) push(n *harness.Node) error {
	ctx, cancel := context.WithTimeout(n.T.Context(), 10*time.Second)
	defer cancel()
	client := harness.NewClient(n.URL())
	defer client.HTTP.CloseIdleConnections()
	if err := client.PushBlob(ctx, mistakesRepo, i.layer()); err != nil {
		return err
	}
	if err := client.PutManifest(ctx, mistakesRepo, i.tag, harness.MediaManifest, i.manifest()); err != nil {
		return err
	}
	*i = ackedImage{tag: i.tag, acked: time.Now(), copies: i.copies}
	return nil
}

// pullImages returns an error unless the node serves each image byte for byte.
func pullImages(n *harness.Node, images []*ackedImage) error {
	client := harness.NewClient(n.URL())
	defer client.HTTP.CloseIdleConnections()
	for _, image := range images {
		digest, err := client.PullImage(n.T.Context(), mistakesRepo, image.tag)
		if err != nil {
			return fmt.Errorf("pull %s: %w", image, err)
		}
		if digest != harness.DigestOf(image.manifest()) {
			return fmt.Errorf("%s has the wrong digest %s", image, digest)
		}
	}
	return nil
}

func (r *pairRun) pushImage(s *site, within time.Duration) error {
	r.pushes++
	image := &ackedImage{tag: fmt.Sprintf("image-%03d", r.pushes)}
	n := s.nodes[r.pushes%len(s.nodes)]
	err := retry(within, func() error {
		err := image.push(n)
		if isDenied(err) && s == r.active && !r.mayRejectPushes() {
			r.t.Fatalf("M4: production denies a push: %v\n%s", err, strings.Join(r.status().problems(), "\n"))
		}
		return err
	})
	if err != nil {
		return err
	}
	image.stranded = s == r.former
	r.images = append(r.images, image)
	return nil
}

func isDenied(err error) bool {
	var response *harness.StatusError
	return errors.As(err, &response) && response.Status == http.StatusForbidden
}

// pushToProduction pushes new images while the mistakes are in effect (M4).
func (r *pairRun) pushToProduction(count int) {
	r.t.Helper()
	if r.mayRejectPushes() {
		r.pushImages(r.active, count)
	} else {
		r.mustPushImages(count)
	}
}

// pushImages pushes new images, which the site may reject.
func (r *pairRun) pushImages(s *site, count int) {
	for range count {
		if err := r.pushImage(s, 2*time.Second); err != nil {
			r.logf("push %d was rejected: %v", r.pushes, err)
			return
		}
		r.logf("push %d was acknowledged", r.pushes)
	}
}

func (r *pairRun) mustPushImages(count int) {
	r.t.Helper()
	for range count {
		if err := r.pushImage(r.active, time.Minute); err != nil {
			r.t.Fatalf("M4: production rejects push %d: %v", r.pushes, err)
		}
		r.logf("push %d was acknowledged", r.pushes)
	}
}

// countCopies updates the records, and calls gone for each copy that has disappeared since the last count.
func (r *pairRun) countCopies(gone func(*ackedImage, volume)) {
	for _, v := range r.volumes {
		tree := v.read(r.t)
		for _, image := range r.images {
			i, exists := slices.Index(image.copies, v), tree.find(image.layer()) != ""
			switch {
			case exists && i < 0:
				image.copies = append(image.copies, v)
			case !exists && i >= 0:
				image.copies = slices.Delete(image.copies, i, i+1)
				gone(image, v)
			}
		}
	}
}

// checkNothingDeleted checks that each copy of a layer still exists, unless a mistake destroyed it (M1).
func (r *pairRun) checkNothingDeleted() {
	r.t.Helper()
	r.countCopies(func(image *ackedImage, v volume) {
		if !image.untraceable {
			r.t.Errorf("M1: the layer of %s was deleted from %s", image, v)
		}
	})
	for _, image := range r.images {
		if len(image.copies) == 0 && !image.destroyed && !image.untraceable {
			r.t.Fatalf("M1: no volume has the layer of %s", image)
		}
	}
}

// destroy applies a mistake that destroys data, and records what is gone.
func (r *pairRun) destroy(mistake func()) {
	r.whileStopped(func() {
		r.checkNothingDeleted()
		mistake()
		r.countCopies(func(*ackedImage, volume) {})
		backups := r.readBackups(r.active.store.volume, r.active.replica.volume)
		for _, image := range r.images {
			image.destroyed = !slices.ContainsFunc(image.copies, r.isStore)
			if image.reverted {
				image.untraceable = !bytes.Contains(backups, []byte(image.tag))
			}
			if image.destroyed || image.untraceable {
				r.logf("%s: layer destroyed %t, metadata destroyed %t", image, image.destroyed, image.untraceable)
			}
		}
	})
}

// isStore reports whether the active site must find the copies in a volume. A copy that is in progress when the replica is unmounted may
// reach the bare mount point, where the remounted volume hides it.
func (r *pairRun) isStore(v volume) bool {
	return v != r.bareReplica && (r.former == nil || v != r.former.store.volume)
}

// backupFile matches the rows of a snapshot and a log segment, with their indexes.
var backupFile = regexp.MustCompile(`^(pontoon-backup/.*)/(?:full/(\d+)-\w+/rows-\d+|log/(\d+)-(\d+))\.zst$`)

// readBackups returns the plain content of the intact snapshots in the volumes, and of the log that follows each without a gap.
func (r *pairRun) readBackups(volumes ...volume) (all []byte) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	harness.Must(r.t, err)
	defer decoder.Close()
	for _, v := range volumes {
		tree, reached := v.read(r.t), map[string][]int{}
		for _, name := range slices.Sorted(maps.Keys(tree)) { // Snapshots sort before the log.
			parts := backupFile.FindStringSubmatch(name)
			if parts == nil {
				continue
			}
			folder, isSnapshot := parts[1], parts[2] != ""
			first, _ := strconv.Atoi(parts[3])
			last, _ := strconv.Atoi(parts[2] + parts[4])
			if !isSnapshot && !slices.ContainsFunc(reached[folder], func(index int) bool { return first <= index+1 && index < last }) {
				continue
			}
			decrypted, err := age.Decrypt(bytes.NewReader(tree[name].content), r.keys.offline)
			harness.Must(r.t, err)
			compressed, err := io.ReadAll(decrypted)
			if err != nil {
				continue // A mistake has damaged the file.
			}
			reached[folder] = append(reached[folder], last)
			all, err = decoder.DecodeAll(compressed, all)
			harness.Must(r.t, err)
		}
	}
	return all
}

// expectedImages returns the images that were acknowledged before a time, without those that the status names as lost.
func (r *pairRun) expectedImages(status siteStatus, before time.Time) []*ackedImage {
	return slices.DeleteFunc(slices.Clone(r.images), func(i *ackedImage) bool {
		named := slices.Contains(status.Protection.LostImages, i.String())
		return named || i.untraceable || i.stranded || i.acked.After(before)
	})
}

// checkLostImagesNamed checks that the status names exactly the destroyed images (M3).
func (r *pairRun) checkLostImagesNamed() {
	status := r.waitSurvivable()
	for _, image := range r.images {
		named := slices.Contains(status.Protection.LostImages, image.String())
		if named != image.destroyed && !image.untraceable && !image.stranded {
			r.t.Errorf("M3: %s is reported as lost: %t, but its copies are %v", image, named, image.copies)
		}
	}
}

// checkImagesServed checks that every node serves the images that are not lost (M1).
func (r *pairRun) checkImagesServed() {
	status := r.waitSurvivable()
	var errs []error
	for _, n := range r.active.nodes {
		errs = append(errs, retry(proofTime, func() error { return pullImages(n, r.expectedImages(status, time.Now())) }))
	}
	if err := errors.Join(errs...); err != nil {
		r.t.Fatalf("M1: %v", err)
	}
}
