// Package erofsimage packs a directory tree into EROFS images, and mounts them as one tree.
//
// The library that writes an image keeps all of its entries in memory, as mkfs.erofs does. Pack
// therefore sorts the tree's entries on disk, and divides them into images that each need a bounded
// amount of memory. Every image has the ancestors of its entries, so Mount can join the images
// with overlayfs. Only the index, which Pack writes last, marks a set of images as complete.
//
// The images show the source as it was when the scan ended. The scan records the ctime of each
// entry, and for a directory does so before it lists it. The writer, which starts after the scan,
// fails unless it finds the same ctime, and for a file looks after it has read it. A resumed run
// keeps only images that were written for an identical scan. A change goes unnoticed only if it
// leaves the ctime as this machine sees it, for example because of an NFS client's attribute cache.
//
// # Sizes
//
// Pack writes up to 500 images of about 120,000 files or --shard-size each, and Mount joins them into one
// tree. An image holds fewer files if they are smaller than 4 KiB, but a dataset of ten million such files
// still fits. Each job needs about 200 to 350 MB of memory, however many files there are.
package erofsimage
