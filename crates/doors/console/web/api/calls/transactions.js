// The calls for unfinished transactions.

/** @returns {Call<Api.Transactions>} */
export const listTransactions = () => ({
	method: "GET",
	path: "admin/transactions",
	hark: { name: "transaction list" },
});

/** @param {string} id @returns {Call} */
export const abortTransaction = (id) => ({
	method: "POST",
	path: "admin/transactions/abort",
	body: { id },
	hark: { name: "transaction abort", args: [id] },
});
