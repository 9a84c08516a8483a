region.add: The store of a region was added, or its removal was canceled.
region.lose: The store of a region was declared lost.
region.remove: The removal of a region's store was started.
