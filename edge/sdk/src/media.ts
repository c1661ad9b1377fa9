export const json = "application/json";

export const isJson = (contentType: string): boolean => /^application\/json\s*(;|$)/i.test(contentType);
