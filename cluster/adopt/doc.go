// Package adopt imports the images in a distribution registry's bucket or directory in place. It reads distribution's
// layout and writes only metadata, without copying layers. In exported names, "adopt" means to import in place.
//
// An import pass lists the repositories once and compares each with what the previous pass recorded (meta.Seen). It reads
// only the links and manifests that are new or have a different timestamp. The final pass, during which the old registry
// is read-only, therefore takes little longer than the listing.
//
// # Guarantees
//
//   - ADOPT-1: nothing is written to the old store, and a dry run writes nothing at all.
//   - ADOPT-2: a repository gains access only to what it could read in the old registry. A layer needs a link in that
//     repository.
//   - ADOPT-3: a manifest's digest is verified before it is imported. So is a layer's, if its size differs from the size
//     in the manifest.
//   - ADOPT-4: a tag is written after everything that it needs. It is deleted only if a direct lookup shows that the old
//     registry no longer has the tag but still has the repository. In a repository that is in use here
//     (meta.Seen.InUse), the request must also ask for deletions. Each deleted tag is reported with its restore command.
//   - ADOPT-5: changes made in Pontoon since an earlier pass are preserved (meta.TagCourse).
//   - ADOPT-6: items that are missing, damaged or rejected are reported and skipped. An unavailable store or server ends
//     the pass, and is never treated as a missing item.
//   - ADOPT-7: a pass keeps its state only in the metadata. It may be interrupted at any point, repeated on any node, and
//     run concurrently with another pass.
//   - ADOPT-8: memory use depends on the largest repositories and the number of repository names, not on the size of the
//     store. Only one small command is in flight at a time, and for at most half of the time while other clients are
//     writing.
//
// # Non-guarantees
//
//   - The digests of other layers are not verified here. Package adopted verifies them later.
//   - A pass may miss pushes that the old registry accepts while the pass runs.
//   - Manifests are never deleted.
package adopt
