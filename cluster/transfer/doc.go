// Package transfer copies an image from a Source to a Target: for imports and for mirrors, in either direction.
//
//	layers ─► children ─► the manifest ─► referrers and cosign's tags ─► the tag
//
// It promises that
//
//  1. a tag is resolved once and all else is read by digest, so a tag that moves meanwhile mixes no two images;
//  2. no digest changes: bytes are passed on as they are, and a Target never gets the last byte of what differs from its digest;
//  3. the tag is written last, so whoever sees it finds the image and its signatures;
//  4. what the Target has is not fetched, and what two calls of one Copier need is fetched once, then mounted;
//  5. a layer that breaks off at the Source goes on at its offset;
//  6. depth, count and parallelism are bounded, and memory does not grow with the size of a layer.
//
// It keeps no state that a crash could lose: what the Target has is the progress. So a layer that was on its way when the Target
// or the process failed begins anew. It deletes nothing, converts nothing, and never follows the urls of a descriptor.
package transfer
