package meta

import "encoding/json"

// ManifestType returns the media type of a manifest that is copied from a registry or a file. It prefers the body's own
// field to the type that the source reported, and the reported type to the body's structure. Early manifests have no such
// field, and files and plain web servers report no useful type. The body is not validated.
func ManifestType(reported string, body []byte) string {
	var doc jsonObject
	_ = json.Unmarshal(body, &doc) // ParseManifest reports any error.
	has := func(field string) bool { return doc[field] != nil && string(doc[field]) != "null" }
	switch declared, _ := doc.text("mediaType"); {
	case declared != "":
		return declared
	case reported == MediaTypeDockerManifest, reported == MediaTypeDockerList, reported == MediaTypeArtifact:
		return reported
	case has("config"):
		return MediaTypeImage
	case has("blobs"), !has("schemaVersion") && !has("manifests"):
		return MediaTypeArtifact
	}
	return MediaTypeIndex
}

// ParseCopiedManifest is ParseManifest for a manifest that is copied from a registry or a file, so it accepts every
// manifest that a push accepts. The media type is chosen by ManifestType. sizes holds the sizes that the descriptors of
// blobs and children declare. A push does not verify them.
func ParseCopiedManifest(reported string, body []byte) (facts *Facts, sizes map[Digest]int64, err error) {
	sizes = map[Digest]int64{}
	facts, err = parseManifest(ManifestType(reported, body), body, sizes)
	return facts, sizes, err
}
