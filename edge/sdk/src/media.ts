export const json = "application/json";

export const binary = "application/octet-stream";

/** Returns a content type without its parameters, in lower case. */
export const mediaType = (contentType: string): string => contentType.replace(/\s*(;.*)?$/, "").toLowerCase();

export const isJson = (contentType: string): boolean => mediaType(contentType) === json;
