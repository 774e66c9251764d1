package erofsimage

// # Sizes
//
// Pack writes up to 500 images of about 120,000 files or --shard-size each, and Mount joins them into one
// tree. An image holds fewer files if they are smaller than 4 KiB, but a dataset of ten million such files
// still fits. Each job needs about 200 to 350 MB of memory, however many files there are.
