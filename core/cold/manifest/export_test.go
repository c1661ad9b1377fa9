package manifest

// Encode gives tests the documents with values that a Writer draws at random.
var Encode = seal
