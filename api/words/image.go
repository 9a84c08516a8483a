package words

// Image is a message of the admin API that identifies an image.
type Image interface {
	GetRepository() string
	GetTag() string
	GetDigest() string
}

// ImageName returns REPOSITORY:TAG, or REPOSITORY@DIGEST for an image without a tag.
func ImageName(image Image) string {
	if image.GetTag() == "" {
		return image.GetRepository() + "@" + image.GetDigest()
	}
	return image.GetRepository() + ":" + image.GetTag()
}
